import { join } from 'node:path'
import { execa } from 'execa'
import { eventually } from '../../e2e/support/wait.ts'

/** Above the machines' addresses in a /24, and below those of LoadBalancer Services. */
const addressIn = (cidr: string): string => cidr.replace(/\.0\/24$/, '.180')

export const registryUrl = (cidr: string): string => `http://${addressIn(cidr)}:5000`

/**
 * Serves `dir` on the machines' bridge, and returns a function that stops it. Machines cannot reach the host's ports,
 * so the registry has its own network namespace, which disappears with its process.
 */
export async function startRegistry(dir: string, { cidr, device }: { cidr: string; device: string }) {
  const script = `
    ip link add eth0 up type veth peer hf-registry netns ${process.pid}
    ip address add ${addressIn(cidr)}/24 dev eth0
    nsenter --target ${process.pid} --net ip link set hf-registry master ${device} up
    exec "$@"`
  const url = registryUrl(cidr)
  const command = [process.execPath, join(import.meta.dirname, 'registry-server.ts'), dir, url]
  const words = ['--pdeathsig', 'KILL', 'unshare', '--net', 'sh', '-ec', script, 'sh', ...command]
  const server = execa('setpriv', words, { reject: false, stderr: 'inherit' })
  await eventually('the registry answers', 30_000, () => fetch(`${url}/v2/`))
  return async (): Promise<void> => {
    server.kill()
    await server
  }
}
