import { readdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { imageReferences } from '../../../assets/images.ts'
import { componentVersions } from '../../../assets/versions.ts'
import { HoldfastError, messageOf, type Problem } from '../../../common/errors.ts'
import { untilClear } from '../../../common/until.ts'
import type { Host } from '../../../exec/host.ts'
import { sha256OfFile } from '../../../exec/local.ts'
import type { ConvertStep } from '../../../plan/convert.ts'
import { isMaster } from '../../../plan/host-node.ts'
import { planUpgrade, upgradeHostsProblems } from '../../../plan/upgrade-hosts.ts'
import { compareVersions, minorOf } from '../../../plan/versions.ts'
import { versionFault } from '../../../spec/kubernetes-version.ts'
import { importImageCommand } from '../../machine-archive.ts'
import type { Access } from '../connect/access.ts'
import type { ClusterConfiguration } from '../look/cluster-configuration.ts'
import type { SeenCluster } from '../look/look.ts'
import { type NodeObject, nodePath, whyNotReady } from '../look/nodes.ts'
import { drain, uncordonHosts } from './drain.ts'
import { writeConfiguration } from './endpoint.ts'
import { type ConnectedNode, nodesNamed, type StepContext, untilReady } from './step-context.ts'

const upgradeTimeoutMs = 15 * 60_000
const returnTimeoutMs = 5 * 60_000

/** Where `install-programs` puts them. */
const ownFolder = '/opt/holdfast/bin'

/** kubeadm's documented way: https://kubernetes.io/docs/tasks/administer-cluster/kubeadm/kubeadm-upgrade/ */
export async function upgradeNodes(context: StepContext, names: readonly string[]): Promise<void> {
  const seen = await context.look()
  for (const next of nodesNamed(context, seen, names)) await upgradeNode(context, seen, next)
}

async function upgradeNode(
  context: StepContext,
  seen: SeenCluster,
  { node, host }: ConnectedNode,
): Promise<void> {
  const version = context.cluster.spec.kubernetesVersion
  const isOwn = await hasOwnPrograms(host)
  const configuration = withEtcdImage(seen, version)
  if (isOwn) await copyImages(context, host, version)
  if (isOwn) await copyPrograms(context, host, version, ['kubeadm', 'kubectl'])
  const isFirst = isMaster(node) && seen.version !== version
  if (isMaster(node) && !isOwn) {
    context.progress('its images are pulled')
    const identity = { name: node.name, address: node.address, port: seen.endpoint.port }
    await context.agents.run(host, 'pull-images', {
      configuration: { ...configuration, kubernetesVersion: `v${version}` },
      identity,
    })
  }
  context.progress(isMaster(node) ? 'its control plane restarts' : 'its configuration')
  if (isFirst && configuration !== seen.configuration)
    await writeConfiguration(await context.api(), configuration)
  const verb = isFirst ? ['apply', `v${version}`, '--yes'] : ['node']
  // Like everywhere else, Holdfast's own examination replaces kubeadm's.
  await host.run(['kubeadm', 'upgrade', ...verb, '--skip-phases=preflight'], { timeoutMs: upgradeTimeoutMs })
  if (isMaster(node)) await untilReady(context, host)

  // Only a new minor version of kubelet may need other containers.
  if (node.versions?.some((one) => minorOf(one) !== minorOf(version))) await drain(context, node.name)
  if (isOwn) await upgradeRuntime(context, host, version)
  context.progress('kubelet restarts')
  if (isOwn) await copyPrograms(context, host, version, ['kubelet'])
  await uncordonHosts(context, [node.name])
  await host.run(['sh', '-c', 'systemctl daemon-reload && systemctl restart kubelet'])
  await untilBack(context, node.name, version)
}

/** Undefined if Holdfast has no images for this version. */
export const etcdImageTag = (version: string): string | undefined =>
  versionFault(version) ? undefined : `${componentVersions(version).etcd}-0`

/** A cluster that names the image of etcd of its old version gets that of the new one. One that an administrator chose stays. */
function withEtcdImage({ configuration, version }: SeenCluster, wanted: string): ClusterConfiguration {
  const { etcd } = configuration
  const [old, next] = [etcdImageTag(version), etcdImageTag(wanted)]
  if (!old || !next || old === next || etcd?.local?.imageTag !== old) return configuration
  return { ...configuration, etcd: { ...etcd, local: { ...etcd.local, imageTag: next } } }
}

/** @throws HoldfastError `node-not-back`. */
async function untilBack({ api }: StepContext, name: string, version: string): Promise<void> {
  const obstacle = async (): Promise<string | undefined> => {
    const node = await (await api()).get<NodeObject>(nodePath(name))
    const runs = node.status?.nodeInfo?.kubeletVersion
    return runs === `v${version}` ? whyNotReady(node) : `its kubelet reports ${runs}`
  }
  const reason = await untilClear(() => obstacle().catch(messageOf), {
    timeoutMs: returnTimeoutMs,
    everyMs: 1_000,
  })
  if (reason === undefined) return
  throw new HoldfastError('node-not-back', `${name} is not ready with Kubernetes ${version}: ${reason}`, {
    remedy: `Check \`holdfast logs ${name} --component kubelet\`, then run the same command again.`,
  })
}

/** Containers keep running while containerd restarts. */
async function upgradeRuntime(context: StepContext, host: Host, version: string): Promise<void> {
  const { binDir, cniDir } = await context.assets(host, version)
  const files = [
    ...['containerd-shim-runc-v2', 'runc', 'ctr', 'containerd'].map(
      (name) => [join(binDir, name), join(ownFolder, name)] as const,
    ),
    ...(await readdir(cniDir)).map((name) => [join(cniDir, name), join('/opt/cni/bin', name)] as const),
  ]
  const { stdout } = await host.run([
    'sh',
    '-c',
    'sha256sum "$@" 2>/dev/null || :',
    'sh',
    ...files.map(([, path]) => path),
  ])
  for (const [source, path] of files) {
    if (stdout.includes(await sha256OfFile(source))) continue
    context.progress(`copying ${basename(path)}`)
    await host.upload(source, path, { mode: 0o755 })
  }
  await host.run(['systemctl', 'restart', 'containerd'])
}

async function hasOwnPrograms(host: Host): Promise<boolean> {
  const { stdout } = await host.run(['sh', '-c', `ls ${ownFolder}/kubeadm 2>/dev/null || true`])
  return stdout !== ''
}

async function copyPrograms(
  context: StepContext,
  host: Host,
  version: string,
  names: readonly string[],
): Promise<void> {
  const { binDir } = await context.assets(host, version)
  for (const name of names) {
    context.progress(`copying ${name}`)
    await host.upload(join(binDir, name), join(ownFolder, name), { mode: 0o755 })
  }
}

async function copyImages(context: StepContext, host: Host, version: string): Promise<void> {
  const { imagesDir } = await context.assets(host, version)
  const { stdout } = await host.run(['ctr', '--namespace', 'k8s.io', 'images', 'list', '--quiet'])
  const present = stdout.split('\n')
  for (const [name, reference] of Object.entries(imageReferences(componentVersions(version)))) {
    if (present.includes(reference)) continue
    context.progress(`copying the image of ${name}`)
    const archive = `/var/lib/holdfast/${name}.tar`
    await host.upload(join(imagesDir, `${name}.tar`), archive)
    await host.run([...importImageCommand, archive], { timeoutMs: upgradeTimeoutMs })
    await host.run(['rm', archive])
  }
}

const versionsScript = `
if [ -e ${ownFolder}/kubeadm ]; then echo own; exit; fi
kubeadm version -o short; kubelet --version`

/**
 * The steps to this version, and what prevents them. A node may stay behind the cluster's version for as long as its
 * administrator likes, so it is only upgraded with the cluster, or once its new packages are there.
 */
export async function upgradePlan(
  { hostOf }: Pick<Access, 'hostOf'>,
  seen: SeenCluster,
  version: string,
): Promise<{ steps: ConvertStep[]; problems: Problem[] }> {
  const steps = planUpgrade(seen, version)
  const old: string[] = []
  const own: string[] = []
  await Promise.all(
    seen.nodes.map(async ({ name, address, unreachable }) => {
      if (unreachable || !steps.some(({ nodes }) => nodes.includes(name))) return
      const { stdout } = await hostOf(name, address).run(['sh', '-c', versionsScript])
      const lines = stdout.trim().split('\n')
      if (lines[0] === 'own') own.push(name)
      else if (lines.some((line) => !line.endsWith(`v${version}`))) old.push(name)
    }),
  )
  const isBehind = compareVersions(seen.version, version) < 0
  const possible = isBehind ? steps : steps.filter(({ nodes }) => !nodes.some((name) => old.includes(name)))
  return {
    steps: possible,
    problems: [
      ...(possible.length > 0 ? upgradeHostsProblems(seen, version) : []),
      ...(own.length > 0 ? unsupported(version) : []),
      ...notInstalled(old.sort(), version, isBehind ? 'error' : 'warning'),
    ],
  }
}

/** Programs that Holdfast installs exist for supported versions only. */
export function unsupported(version: string): Problem[] {
  const fault = versionFault(version)
  return fault ? [{ severity: 'error', path: 'cluster.spec.kubernetesVersion', ...fault }] : []
}

/** What an administrator has to install first, because kubeadm came from packages. */
function notInstalled(names: readonly string[], version: string, severity: Problem['severity']): Problem[] {
  if (names.length === 0) return []
  const packages = ['kubeadm', 'kubelet', 'kubectl'].map((name) => `${name}='${version}-*'`).join(' ')
  return [
    {
      severity,
      path: 'packages',
      message: `kubeadm and kubelet are not ${version} yet on ${names.join(', ')}, and Holdfast did not install them`,
      remedy: `Install them there without restarting kubelet: \`apt-get install --allow-change-held-packages ${packages}\`.`,
    },
  ]
}
