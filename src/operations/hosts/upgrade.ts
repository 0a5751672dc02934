import { kubernetes } from '../../base/constants.ts'
import { error, HoldfastError, InvalidInputError, messageOf, type Problem } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
import type { Host } from '../../base/exec/host.ts'
import { hostsAtOnce, mapLimit } from '../../base/pool.ts'
import { installAdvice, installKubeadm } from '../../control-plane/kubeadm/host/packages.ts'
import { isConvertible, isUntested, untestedMessage } from '../../control-plane/kubeadm/host/versions.ts'
import { observeHosts } from '../../control-plane/kubeadm/observe/hosts.ts'
import { type Installation, readInstallation } from '../../control-plane/kubeadm/observe/installation.ts'
import type { ObservedCluster } from '../../control-plane/kubeadm/observe/observe.ts'
import { unfinishedNodes } from '../../control-plane/kubeadm/plan/upgrade.ts'
import { nodesIn } from '../../core/plan/convert.ts'
import { planUpgrade, upgradeRoute } from '../../core/plan/upgrade-hosts.ts'
import { withVersion } from '../../spec/change.ts'
import { compareVersions, minorOf, withoutV } from '../../spec/kubernetes-version.ts'
import { takeBackups } from '../backups/backups.ts'
import { type ChangeOptions, changeCluster, type ShownChange } from '../cluster/change.ts'
import { throwOnProblems } from '../cluster/create.ts'
import { refuseUnsafeUpgrade } from '../cluster/upgrade-check.ts'
import { withOperationLock } from '../lock.ts'
import { type Cluster, type Operation, openCluster } from '../operation.ts'

export interface UpgradeOptions extends ChangeOptions {
  /** Accepts removed APIs that are in use, and an untested version. */
  force: boolean
  backsUp: boolean
  installsKubeadm: boolean
}

interface Upgrading {
  operation: Operation
  cluster: Cluster
  observed: ObservedCluster | undefined
  options: UpgradeOptions
}

async function observe(operation: Operation, name: string, options: UpgradeOptions): Promise<Upgrading> {
  const cluster = await openCluster(operation, name, 'strict')
  const spec = cluster.declaration.cluster
  const { observed } = await observeHosts(
    (await operation.hostsProvider()).access(spec),
    spec.spec.hosts ?? [],
  )
  return { operation, cluster, observed, options }
}

/**
 * Upgrades a cluster on existing hosts through each minor version. Without `apply`, it plans only the first. If it is
 * interrupted or stops at a version, the same command resumes.
 */
export async function upgradeHosts(
  operation: Operation,
  name: string,
  wanted: string,
  options: UpgradeOptions,
): Promise<ShownChange> {
  const version = withoutV(wanted)
  if (!/^1\.\d{2}\.\d+(-[\w.]+)?$/.test(version))
    throw new InvalidInputError(
      `"${wanted}" is not a complete Kubernetes version`,
      [],
      `Use one such as ${kubernetes.defaultVersion}.`,
    )
  if (isUntested(version) && !options.force)
    throw new InvalidInputError(untestedMessage(version), [], 'Use a newer Holdfast release, or add --force.')
  const first = await observe(operation, name, options)
  const route = first.observed
    ? [...(await unfinishedVersion(first, version)), ...upgradeRoute(first.observed, version)]
    : [version]
  const notes =
    route.length > 1
      ? [
          `Kubernetes upgrades one minor version at a time: to ${route.join(', then ')}. Each gets its own plan and checks, and the command stops before one that fails them.`,
        ]
      : []
  let done: ShownChange = { cluster: name, steps: [], quorum: [], problems: [] }
  for (const [at, next] of route.entries()) {
    if (options.apply && route.length > 1)
      operation.report({
        type: 'note',
        message: `Upgrading ${name} to ${next} (${at + 1} of ${route.length})`,
      })
    const one = await upgradeTo(
      at === 0 ? first : await observe(operation, name, options),
      next,
      next === version,
    )
    if (!options.apply) return { ...one, notes: [...(one.notes ?? []), ...notes] }
    done = {
      ...one,
      steps: [...done.steps, ...one.steps],
      quorum: [...done.quorum, ...one.quorum],
      problems: [...done.problems, ...one.problems],
    }
  }
  return done
}

/** The masters' version, if workers are still to follow it and have its kubeadm. The masters wait for those. */
async function unfinishedVersion({ cluster, observed }: Upgrading, wanted: string): Promise<string[]> {
  if (!observed || compareVersions(minorOf(wanted), minorOf(observed.version)) <= 0) return []
  const { version } = observed
  if (upgradeRoute(observed, wanted)[0] === minorOf(version)) return []
  const due = nodesIn(planUpgrade(observed, version, unfinishedNodes(observed)), 'upgrade-node')
  const found = await mapLimit(due, hostsAtOnce, async (name) =>
    readInstallation(await cluster.cloud.host(name)),
  )
  return found.some(({ isOwn, programs }) => isOwn || minorOf(programs.kubeadm ?? '') === minorOf(version))
    ? [version]
    : []
}

/** @param next a version, or a minor version such as `1.30` */
async function upgradeTo(upgrading: Upgrading, next: string, isLast: boolean): Promise<ShownChange> {
  const { operation, cluster, observed, options } = upgrading
  const { name } = cluster
  await refuseUnsafeUpgrade(cluster, next, options)
  const backsUp =
    options.backsUp && !!observed && compareVersions(minorOf(observed.version), minorOf(next)) < 0
  const notes = backsUp ? ['etcd is backed up first.'] : []
  const isKnown = isLast ? !options.installsKubeadm : next !== minorOf(next)
  const found = isKnown ? next : await provideKubeadm(upgrading, next, isLast)
  if (typeof found !== 'string') {
    if (options.apply) throwOnProblems(found.problems, `${name} cannot be upgraded to ${next} yet`)
    const steps = observed ? planUpgrade(observed, next) : []
    return { cluster: name, steps, quorum: [], problems: found.problems, notes: [...found.notes, ...notes] }
  }
  const changed = await changeCluster(operation, name, (declaration) => withVersion(declaration, found), {
    ...options,
    onlyUpgrades: !isLast || !isConvertible(found),
    beforeChange: backsUp ? ({ declared }) => backUp(operation, declared) : undefined,
  })
  return { ...changed, notes: options.apply ? changed.notes : [...changed.notes, ...notes] }
}

async function backUp(operation: Operation, cluster: Cluster): Promise<void> {
  const [backup] = await takeBackups(operation, cluster, ['main']).catch((cause: unknown) => {
    throw new HoldfastError(
      'backup-not-taken',
      `The upgrade has stopped, because etcd cannot be backed up. ${messageOf(cause)}`,
      { remedy: 'To upgrade without a backup, add --no-backup.', cause },
    )
  })
  operation.report({ type: 'note', message: `Backup ${backup?.id} has the data from before this upgrade.` })
}

type Installed = Installation & { host: Host }

/** @returns the version to upgrade to, or else what is missing. An intermediate version is that of the nodes' kubeadm. */
async function provideKubeadm(
  { operation, cluster, observed, options }: Upgrading,
  next: string,
  isLast: boolean,
): Promise<string | { problems: Problem[]; notes: string[] }> {
  const nodes = observed?.nodes.filter(({ unreachable }) => !unreachable) ?? []
  const read = (): Promise<Installed[]> =>
    mapLimit(nodes, hostsAtOnce, async ({ name }) => {
      const host = await cluster.cloud.host(name)
      return { ...(await readInstallation(host)), host }
    })
  const lacksIt = ({ isOwn, programs: { kubeadm = '' } }: Installed): boolean =>
    !isOwn && (minorOf(kubeadm) !== minorOf(next) || compareVersions(kubeadm, next) < 0)
  const version = isLast ? next : `${next}.*`
  let all = await read()
  const lacking = all.filter(lacksIt)
  const canGet = ({ manager, programs: { kubeadm = '' } }: Installed): boolean =>
    options.installsKubeadm && !!manager && compareVersions(kubeadm, next) < 0
  const problems = lacking.filter((one) => !canGet(one)).map((one) => missingKubeadm(one, next, version))
  if (problems.length > 0) return { problems, notes: [] }
  if (lacking.length > 0) {
    const title = `Install kubeadm ${next} on ${lacking.map(({ host }) => host.name).join(', ')}`
    if (!options.apply)
      return {
        problems,
        notes: [
          `${title} first, and point their package repository at that version. The other checks follow that.`,
        ],
      }
    await withOperationLock(operation, cluster.name, () =>
      asStep(operation.report, 'kubeadm', title, () =>
        mapLimit(lacking, hostsAtOnce, ({ host, manager, repositories }) =>
          installKubeadm(host, { manager: manager ?? 'apt', names: ['kubeadm'], version }, repositories),
        ),
      ),
    )
    all = await read()
  }
  if (isLast) return next
  const installed = all.flatMap(({ isOwn, programs }) => (isOwn ? [] : (programs.kubeadm ?? [])))
  // An interrupted upgrade keeps its version.
  const chosen = [
    cluster.declaration.cluster.spec.kubernetesVersion,
    ...installed.toSorted(compareVersions),
    ...kubernetes.supportedVersions,
  ].find((one) => minorOf(one) === next)
  const remedy = `Upgrade to a patch release of ${next} first, with --kubernetes-version.`
  return (
    chosen ?? {
      problems: [error('cluster.spec.kubernetesVersion', `Kubernetes ${next} cannot be skipped`, remedy)],
      notes: [],
    }
  )
}

function missingKubeadm(
  { host, manager, repositories, programs }: Installed,
  next: string,
  version: string,
): Problem {
  return error(
    `nodes.${host.name}`,
    `${host.name} has kubeadm ${programs.kubeadm ?? 'missing'}, and needs ${next} first`,
    manager
      ? `${installAdvice({ manager, names: ['kubeadm'], version }, repositories)} With --install-kubeadm, Holdfast does that for each version.`
      : `Replace kubeadm and kubelet with a patch release of ${minorOf(next)}, without restarting kubelet. Then rerun the command.`,
  )
}
