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
import { realFile, usesRealImages } from '../../e2e/support/real-images.ts'
import { importImage, type TestHost } from '../../e2e/support/ssh-hosts.ts'

const image = usesRealImages ? 'ghcr.io/kube-vip/kube-vip:v1.2.3' : 'example.com/kube-vip:v1'
const manifestFile = '/etc/kubernetes/manifests/kube-vip.yaml'

/**
 * A stand-in for kube-vip. Like it, this needs a kubeconfig, holds the VIP only next to an apiserver, and
 * releases it on SIGTERM. It elects the holder with ARP instead of a Lease.
 */
const program = `#!/bin/busybox sh
test -f /etc/kubernetes/admin.conf || exit 1
vip() { ip address $1 $address/32 dev $vip_interface 2>/dev/null; }
trap 'vip del; exit' TERM
while usleep $((RANDOM * 30)); do
  if grep -qE ':192B 0+:0000 0A' /proc/net/tcp /proc/net/tcp6 && arping -qD -c 1 -w 1 -I $vip_interface $address; then
    vip add; arping -qU -c 1 -I $vip_interface $address
  else vip del; fi
done
`

async function writeStandIn(cache: string, scratch: string): Promise<string> {
  const { dir } = await obtain(busyboxRecipe(), await assetContext({ cache, report: silent }))
  const layer = [
    ...(await layerOf([['bin/busybox', join(binariesRoot(dir), 'bin/busybox')]])),
    textEntry('kube-vip', program, 0o755),
  ]
  const file = join(scratch, 'image.tar')
  await writeImage({ reference: image, architecture: architecture(), layer, entrypoint: ['/kube-vip'] }, file)
  return file
}

export async function loadKubeVip(hosts: readonly TestHost[], cache: string, scratch: string): Promise<void> {
  const file = usesRealImages ? realFile('kube-vip.tar') : await writeStandIn(cache, scratch)
  for (const one of hosts) await importImage(one, file)
}

/** kube-vip reads its kubeconfig once, so it must have started after that file was written. */
export const expectLoaded = (host: TestHost, kubeconfig: string): Promise<string> =>
  sh(
    host,
    `pid=$(pgrep -ox kube-vip); cmp "$1" /proc/$pid/root/etc/kubernetes/admin.conf
test $(ps -o etimes= -p $pid) -le $(($(date +%s) - $(stat -c %Y "$1")))`,
    `/etc/kubernetes/${kubeconfig}`,
  )

/** As kube-vip's guide for static pods describes it. */
async function startRealKubeVip(one: TestHost, address: string, kubeconfig: string): Promise<void> {
  const print = `ctr --namespace=k8s.io run --rm --net-host ${image} vip /kube-vip manifest pod`
  const flags = '--interface eth0 --address "$1" --controlplane --arp --leaderElection'
  const manifest = await sh(one, `${print} ${flags}`, address)
  const path = 'path: /etc/kubernetes/'
  await one.host.writeFile(manifestFile, manifest.replace(`${path}admin.conf`, path + kubeconfig))
}

/** In the shape that `kube-vip manifest pod` prints. */
function startStandIn({ host }: TestHost, address: string, kubeconfig: string): Promise<void> {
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
  return host.writeFile(manifestFile, stringify({ apiVersion: 'v1', kind: 'Pod', metadata, spec }))
}

export const startKubeVip = usesRealImages ? startRealKubeVip : startStandIn
