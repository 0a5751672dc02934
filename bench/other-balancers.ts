import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { architecture } from '../src/assets/architecture.ts'
import { assetContext } from '../src/assets/resolve.ts'
import { ports } from '../src/base/constants.ts'
import { silent } from '../src/base/events.ts'
import { localHost } from '../src/base/exec/local.ts'
import { resolveHome } from '../src/base/system/home.ts'
import { gatewayArchive, haproxyArchive } from '../src/clouds/gateway-archive.ts'
import { nginxStream } from '../src/kube/balancer/nginx.ts'

/** A load balancer as others configure it. It listens on loopback. */
export interface OtherBalancer {
  name: string
  port: number
  archive: typeof haproxyArchive
  command: readonly string[]
  config(masters: readonly string[]): string
}

const configFile = '/etc/balancer.conf'

const nginx = (
  name: string,
  port: number,
  { ofUpstream, ofServer, idle }: Record<'ofUpstream' | 'ofServer' | 'idle', string>,
): OtherBalancer => ({
  name,
  port,
  archive: gatewayArchive,
  command: ['/usr/sbin/nginx', '-e', 'stderr', '-c', configFile],
  config: (masters) => `load_module ${nginxStream};
daemon off;
user nobody nogroup;
pid /run/nginx.pid;
events {}
stream {
  upstream masters {
    ${ofUpstream}
${masters.map((one) => `    server ${one}:${ports.apiserver} ${ofServer};`).join('\n')}
  }
  server {
    listen 127.0.0.1:${port};
    proxy_connect_timeout 1s;
    proxy_timeout ${idle};
    proxy_pass masters;
  }
}
`,
})

/** Kubespray's values are those of roles/kubernetes/node/templates/loadbalancer in kubernetes-sigs/kubespray. */
export const otherBalancers: readonly OtherBalancer[] = [
  nginx('nginx as in the manual procedure', 18443, {
    ofUpstream: '',
    ofServer: 'max_fails=3 fail_timeout=30s',
    idle: '3s',
  }),
  nginx('nginx as in Kubespray', 18445, { ofUpstream: 'least_conn;', ofServer: '', idle: '10m' }),
  {
    name: 'HAProxy as in Kubespray',
    port: 18444,
    archive: haproxyArchive,
    command: ['/usr/sbin/haproxy', '-db', '-f', configFile],
    config: (masters) => `listen masters
  bind 127.0.0.1:18444
  mode tcp
  maxconn 4000
  balance leastconn
  retries 5
  option redispatch
  option httpchk GET /healthz
  timeout connect 30s
  timeout check 30s
  timeout client 5m
  timeout server 15m
  default-server check check-ssl verify none inter 15s fall 2 rise 2 slowstart 60s
${masters.map((one, index) => `  server m${index} ${one}:${ports.apiserver}`).join('\n')}
`,
  },
]

/** @returns a function that stops it and removes `root` */
export async function startOther(
  { archive, command, config }: OtherBalancer,
  root: string,
  masters: readonly string[],
): Promise<() => Promise<void>> {
  const file = await archive(
    architecture(),
    await assetContext({ cache: resolveHome().cache, report: silent }),
  )
  await rm(root, { recursive: true, force: true })
  await mkdir(join(root, 'dev'), { recursive: true })
  await localHost().run(['tar', '-xf', file, '-C', root])
  await localHost().run(['mknod', '-m', '666', join(root, 'dev/null'), 'c', '1', '3'])
  await writeFile(join(root, configFile), config(masters))
  const child = spawn('chroot', [root, ...command], { stdio: ['ignore', 'ignore', 'inherit'] })
  const ended = once(child, 'exit')
  return async () => {
    child.kill()
    await ended
    await rm(root, { recursive: true, force: true })
  }
}
