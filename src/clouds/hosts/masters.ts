import { messageOf } from '../../common/errors.ts'
import type { Host } from '../../hosts/host.ts'
import { apiRoute } from '../../plan/api-route.ts'
import { asMaster, hasControlPlane, taintsNewMasters } from '../../plan/host-node.ts'
import { restartKubelet, restartKubeProxy, setWay } from './endpoint.ts'
import { kubectl, masterLabel, type SeenCluster } from './look.ts'
import { writeConfiguration } from './members.ts'
import { clusterKeys, copiedVolumes } from './needed-files.ts'
import { type At, kubeadmFile, nodesNamed, retry, type Work, workingMaster } from './work.ts'

const prepareTimeoutMs = 5 * 60_000

/** Everything that kubeadm's own files need except etcd's data, which `add-members` copies. */
const prepareScript = `
set -e
umask 077
# First, so that a host without containerd gets no keys.
there=$(ctr -n k8s.io images ls -q </dev/null)
base64 -d | tar -xf - -C /
for phase in "certs all" "kubeconfig admin" "kubeconfig controller-manager" "kubeconfig scheduler"; do
  kubeadm init phase $phase --config "$1" >/dev/null
done
# A node has the sandbox image that its runtime wants, which may not be the one that kubeadm names.
for image in $(kubeadm config images list --config "$1" | grep -v /pause:); do
  echo "$there" | grep -qxF "$image" || { kubeadm config images pull --config "$1" >/dev/null; break; }
done`

/** What a host has already stays as it is. */
const unpackNew = 'base64 -d | tar -xf - -C / --skip-old-files'

async function pack(host: Host, paths: readonly string[]): Promise<string> {
  const script = 'tar -C / -cf - "$@" | base64 -w0'
  const { stdout } = await host.run(['sh', '-c', script, 'sh', ...paths.map((path) => path.slice(1))])
  return stdout
}

/** Gives future masters the cluster's keys, and makes their own certificates and kubeconfigs. Starts nothing. */
export async function prepareMasters(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  const { host: master } = workingMaster(work, seen)
  const keys = await pack(master, clusterKeys)
  // Encryption and audit settings, for example. Without them, an apiserver cannot read Secrets or does not start.
  const paths = copiedVolumes(seen.configuration)
  const volumes = paths.length > 0 ? await pack(master, paths) : undefined
  await Promise.all(
    nodesNamed(work, seen, names).map(async ({ node, host }) => {
      await writeConfiguration(work, seen, { node, host })
      if (volumes) await host.run(['sh', '-c', unpackNew], { input: volumes })
      const options = { input: keys, timeoutMs: prepareTimeoutMs }
      await host.run(['sh', '-c', prepareScript, 'sh', kubeadmFile], options)
    }),
  )
}

/** Made in another folder and moved over. The apiserver loads it without a restart. */
const certifyScript = `
set -e
umask 077
pki=/etc/kubernetes/pki; next=$pki/.holdfast; saved=/var/lib/holdfast/kubernetes-before
[ -d $saved ] || { mkdir -p /var/lib/holdfast; cp -a /etc/kubernetes $saved.new; mv $saved.new $saved; }
rm -rf $next; mkdir $next
cp $pki/ca.crt $pki/ca.key $next
sed "s,\\"kind\\":\\"ClusterConfiguration\\",&\\,\\"certificatesDir\\":\\"$next\\"," "$1" >$next/config.yaml
kubeadm init phase certs apiserver --config $next/config.yaml >/dev/null
mv -f $next/apiserver.key $next/apiserver.crt $pki
rm -rf $next`

/** Gives the apiservers certificates with the endpoint's name and the address of every master. */
export async function certifyMasters(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  for (const { node, host } of nodesNamed(work, seen, names)) {
    await writeConfiguration(work, seen, { node, host })
    await host.run(['sh', '-c', certifyScript, 'sh', kubeadmFile])
    await untilReady(host, seen)
  }
}

/** Once a second, because kubectl takes time from the apiserver that it waits for. */
const readyScript = `${retry}
pause=1
retry 180 kubectl --kubeconfig=/etc/kubernetes/admin.conf --server="https://127.0.0.1:$1" --request-timeout=2s get --raw /readyz`

/** The certificate must have 127.0.0.1, which only new ones do. */
export const untilReady = (host: Host, { endpoint }: SeenCluster): Promise<unknown> =>
  host.run(['sh', '-c', readyScript, 'sh', String(endpoint.port)], { timeoutMs: 4 * 60_000 })

/** One after the other, because each apiserver that starts keeps the others busy. */
export async function startMasters(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  for (const next of nodesNamed(work, seen, names)) {
    work.progress(next.node.name)
    await startMaster(work, seen, next)
  }
}

const controlPlane = (component: string): string[] => [
  'kubeadm',
  'init',
  'phase',
  'control-plane',
  component,
  '--config',
  kubeadmFile,
]

async function startMaster(work: Work, seen: SeenCluster, { node, host }: At): Promise<void> {
  const run = ([program = '', ...words]: readonly string[]) => host.run([program, ...words])
  // One that only lacks its label keeps its manifests, and may be the only master.
  const isRunning = hasControlPlane(node)
  const { host: master } = workingMaster(work, seen, isRunning ? undefined : node.name)
  await writeConfiguration(work, seen, { node, host })
  if (!isRunning) await run(controlPlane('apiserver'))
  await untilReady(host, seen)
  const nodes = seen.nodes.map((other) => (other.name === node.name ? asMaster(other) : other))
  await setWay(work, { node, host }, seen, apiRoute(asMaster(node), nodes, work.wanted))
  await restartKubelet(host)
  if (!isRunning) await run(controlPlane('controller-manager'))
  if (!isRunning) await run(controlPlane('scheduler'))
  await mark(master, node.name, taintsNewMasters(seen.nodes, work.wanted))
  await restartKubeProxy(master, node.name)
  const ready = ['wait', '--for=condition=Ready', `node/${node.name}`, '--timeout=60s']
  await kubectl(master, ready, { timeoutMs: 65_000 })
}

const excludedLabel = 'node.kubernetes.io/exclude-from-external-load-balancers'
const labels = [masterLabel, excludedLabel]
const taint = `${masterLabel}:NoSchedule`

/** The label comes last, because it says that the master is complete. One that runs pods stays behind load balancers. */
async function mark(master: Host, node: string, isTainted: boolean): Promise<void> {
  if (isTainted) await kubectl(master, ['taint', 'node', node, '--overwrite', taint])
  const own = isTainted ? labels : [masterLabel]
  await kubectl(master, ['label', 'node', node, '--overwrite', ...own.map((label) => `${label}=`)])
}

/** Takes the marks of a master from a node. */
export async function unmark(master: Host, node: string): Promise<void> {
  await untaint(master, node)
  await kubectl(master, ['label', 'node', node, `${masterLabel}-`])
}

/** Lets a master run ordinary pods, and take their traffic from load balancers. */
export async function untaint(master: Host, node: string): Promise<void> {
  await kubectl(master, ['label', 'node', node, `${excludedLabel}-`])
  await kubectl(master, ['taint', 'node', node, `${masterLabel}-`]).catch((error: unknown) => {
    if (!/taint .* not found/.test(messageOf(error))) throw error
  })
}

/** The apiserver and etcd load new certificates. The others read theirs only when they start. */
const renewScript = `
set -e
kubeadm certs renew all --config "$1" >/dev/null
for name in kube-controller kube-scheduler; do
  if pid=$(pgrep -o -x $name); then kill "$pid"; fi
done`

/** Another year for every certificate that kubeadm made. */
export async function renewCertificates(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  for (const { node, host } of nodesNamed(work, seen, names)) {
    work.progress(node.name)
    await writeConfiguration(work, seen, { node, host })
    await host.run(['sh', '-c', renewScript, 'sh', kubeadmFile], { timeoutMs: 60_000 })
  }
}
