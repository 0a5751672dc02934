import { join } from 'node:path'
import { stringify } from 'yaml'
import { architecture } from '../../../src/assets/architecture.ts'
import { busyboxRecipe } from '../../../src/assets/busybox.ts'
import { binariesRoot } from '../../../src/assets/debian/binaries.ts'
import { layerOf } from '../../../src/assets/images.ts'
import { writeImage } from '../../../src/assets/oci-image.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { assetContext } from '../../../src/assets/resolve.ts'
import { textEntry } from '../../../src/assets/tar.ts'
import { silent } from '../../../src/base/events.ts'
import { sh } from '../../e2e/support/administrator.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'

const image = 'example.com/kube-vip:v1'

/**
 * A stand-in for kube-vip. Like it, this reads its kubeconfig once, holds the VIP only next to an apiserver, and
 * releases it on SIGTERM. It elects the holder with ARP instead of a Lease.
 */
const program = `#!/bin/busybox sh
cp /etc/kubernetes/admin.conf /tmp/loaded.conf || exit 1
vip() { ip address $1 $address/32 dev $vip_interface 2>/dev/null; }
trap 'vip del; exit' TERM
while usleep $((RANDOM * 30)); do
  if grep -qE ':192B 0+:0000 0A' /proc/net/tcp /proc/net/tcp6 && arping -qD -c 1 -w 1 -I $vip_interface $address; then
    vip add; arping -qU -c 1 -I $vip_interface $address
  else vip del; fi
done
`

export async function loadKubeVip(hosts: readonly TestHost[], cache: string, scratch: string): Promise<void> {
  const { dir } = await obtain(busyboxRecipe(), await assetContext({ cache, report: silent }))
  const layer = [
    ...(await layerOf([['bin/busybox', join(binariesRoot(dir), 'bin/busybox')]])),
    textEntry('kube-vip', program, 0o755),
  ]
  const file = join(scratch, 'image.tar')
  await writeImage({ reference: image, architecture: architecture(), layer, entrypoint: ['/kube-vip'] }, file)
  for (const one of hosts) {
    await one.host.upload(file, '/root/image.tar')
    await sh(one, 'ctr --namespace=k8s.io images import --local /root/image.tar')
  }
}

/** In the shape that `kube-vip manifest pod` prints. */
export function startKubeVip({ host }: TestHost, address: string, kubeconfig: string): Promise<void> {
  const variables = { address, vip_interface: 'eth0', cp_enable: 'true', port: '6443' }
  const container = {
    name: 'kube-vip',
    image,
    args: ['manager'],
    env: Object.entries(variables).map(([name, value]) => ({ name, value })),
    securityContext: { capabilities: { add: ['NET_ADMIN', 'NET_RAW'] } },
    volumeMounts: [{ name: 'kubeconfig', mountPath: '/etc/kubernetes/admin.conf' }],
  }
  const spec = {
    containers: [container],
    hostNetwork: true,
    hostAliases: [{ ip: '127.0.0.1', hostnames: ['kubernetes'] }],
    volumes: [{ name: 'kubeconfig', hostPath: { path: `/etc/kubernetes/${kubeconfig}` } }],
  }
  const metadata = { name: 'kube-vip', namespace: 'kube-system' }
  return host.writeFile(
    '/etc/kubernetes/manifests/kube-vip.yaml',
    stringify({ apiVersion: 'v1', kind: 'Pod', metadata, spec }),
  )
}
