import { join } from 'node:path'
import { imageReferences } from '../../assets/images.ts'
import { componentVersions } from '../../assets/versions.ts'
import { HoldfastError, messageOf, type Problem } from '../../common/errors.ts'
import type { Host } from '../../hosts/host.ts'
import type { ConvertStep } from '../../plan/convert.ts'
import { isMaster } from '../../plan/host-node.ts'
import { planUpgrade, upgradeHostsProblems } from '../../plan/upgrade-hosts.ts'
import { compareVersions, minorOf } from '../../plan/versions.ts'
import { versionFault } from '../../spec/kubernetes-version.ts'
import { importImageCommand } from '../machine-archive.ts'
import type { Access } from './access.ts'
import { drain, endDrain } from './drain.ts'
import { useEtcdImage } from './endpoint.ts'
import { kubectl, type SeenCluster } from './look.ts'
import { untilReady } from './masters.ts'
import { type At, nodesNamed, type Work, workingMaster } from './work.ts'

const upgradeTimeoutMs = 15 * 60_000
const returnTimeoutMs = 5 * 60_000

/** Where `install-programs` puts them. */
const ownFolder = '/opt/holdfast/bin'

/** kubeadm's documented way: https://kubernetes.io/docs/tasks/administer-cluster/kubeadm/kubeadm-upgrade/ */
export async function upgradeNodes(work: Work, names: readonly string[]): Promise<void> {
  const seen = await work.look()
  for (const next of nodesNamed(work, seen, names)) await upgradeNode(work, seen, next)
}

async function upgradeNode(work: Work, seen: SeenCluster, { node, host }: At): Promise<void> {
  const version = work.cluster.spec.kubernetesVersion
  const isOwn = await hasOwnPrograms(host)
  if (isOwn) await copyImages(work, host, version)
  if (isOwn) await copyPrograms(work, host, version, ['kubeadm', 'kubectl'])
  work.progress(isMaster(node) ? 'its control plane restarts' : 'its configuration')
  const isFirst = isMaster(node) && seen.version !== version
  if (isFirst) await useEtcdImage(host, seen, version)
  const verb = isFirst ? ['apply', `v${version}`, '--yes'] : ['node']
  // Like everywhere else, Holdfast's own examination replaces kubeadm's.
  await host.run(['kubeadm', 'upgrade', ...verb, '--skip-phases=preflight'], { timeoutMs: upgradeTimeoutMs })
  if (isMaster(node)) await untilReady(host, seen)

  const { host: master } = workingMaster(work, seen)
  // Only a new minor version of kubelet may need other containers.
  if (node.versions?.some((one) => minorOf(one) !== minorOf(version))) await drain(work, master, node.name)
  work.progress('kubelet restarts')
  if (isOwn) await copyPrograms(work, host, version, ['kubelet'])
  await endDrain(master, node.name)
  await host.run(['sh', '-c', 'systemctl daemon-reload && systemctl restart kubelet'])
  await untilBack(master, node.name, version)
}

/** @throws HoldfastError `node-not-back`. */
async function untilBack(master: Host, name: string, version: string): Promise<void> {
  const conditions = [`jsonpath={.status.nodeInfo.kubeletVersion}=v${version}`, 'condition=Ready']
  try {
    for (const condition of conditions) {
      const words = ['wait', `node/${name}`, `--for=${condition}`, `--timeout=${returnTimeoutMs / 1000}s`]
      await kubectl(master, words, { timeoutMs: returnTimeoutMs + 10_000 })
    }
  } catch (error) {
    throw new HoldfastError(
      'node-not-back',
      `${name} is not ready with Kubernetes ${version}: ${messageOf(error)}`,
      {
        remedy: `Check \`holdfast logs ${name} --component kubelet\`, then run the same command again.`,
        cause: error,
      },
    )
  }
}

async function hasOwnPrograms(host: Host): Promise<boolean> {
  const { stdout } = await host.run(['sh', '-c', `ls ${ownFolder}/kubeadm 2>/dev/null || true`])
  return stdout !== ''
}

async function copyPrograms(
  work: Work,
  host: Host,
  version: string,
  names: readonly string[],
): Promise<void> {
  const { binDir } = await work.assets(host, version)
  for (const name of names) {
    work.progress(`copying ${name}`)
    await host.upload(join(binDir, name), join(ownFolder, name), { mode: 0o755 })
  }
}

async function copyImages(work: Work, host: Host, version: string): Promise<void> {
  const { imagesDir } = await work.assets(host, version)
  const { stdout } = await host.run(['ctr', '--namespace', 'k8s.io', 'images', 'list', '--quiet'])
  const present = stdout.split('\n')
  for (const [name, reference] of Object.entries(imageReferences(componentVersions(version)))) {
    if (present.includes(reference)) continue
    work.progress(`copying the image of ${name}`)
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
