import { HoldfastError, messageWithRemedy } from '../../../base/errors.ts'
import { type Report, warn } from '../../../base/events.ts'
import { failureIn } from '../../../base/exec/facts.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { isLoginError } from '../../../base/exec/ssh-errors.ts'
import { hostsAtOnce, mapLimit } from '../../../base/pool.ts'
import { within } from '../../../base/time-limit.ts'
import { majority } from '../../../core/quorum/majority.ts'
import { decideRecovery, rankCopies } from '../../../core/quorum/recovery.ts'
import { almostEmpty } from '../../../kube/etcd/salvage/damage.ts'
import { notExact } from '../../../kube/etcd/salvage/salvage.ts'
import { viewEtcd } from '../../../kube/etcd/view.ts'
import { dataFolderIn } from '../../../kube/kubeadm/static-pod.ts'
import { etcdHostsOf, hasSpares } from '../../../spec/host-roles.ts'
import { andList } from '../../../spec/nearest.ts'
import { isOnlyProtected } from '../../../spec/protection.ts'
import type { Backup } from '../../../state/backups/backup.ts'
import { isFromFuture } from '../../../state/backups/retention.ts'
import { certificatesIn } from '../../../state/pki/certificates.ts'
import { reservedFormat } from '../../../state/store/marks.ts'
import { copyOfBackup, type DataCopy, type DataSurvey, type SurveyRequest } from '../../control-plane.ts'
import { kubesprayFiles, readExternalEtcd } from '../host/external-etcd.ts'
import { manifestPlaces, reservedFile, spareManifests, stateFolder } from '../host/paths.ts'
import { parsePrinted, printing, readFiles } from '../host/read-files.ts'
import { nodesAuthority } from '../manifests/needed-files.ts'
import { provideMemberTools } from '../steps/etcd-tools.ts'
import { provideEtcdutl } from '../steps/start-agents.ts'
import type { StepContext } from '../steps/step-context.ts'
import { readerOn } from './configuration.ts'
import { type FolderCopy, holdsControllers, rebuildOnHosts, type Survivor } from './rebuild.ts'
import { planRejoin } from './rejoin.ts'
import { fetchSalvage, readEncryption } from './salvage.ts'
import { externalVoters, loginNeeded, surveyExternal } from './survey-external.ts'

/** Unreachable voters that could form a quorum on their own, and so keep running with the old data. Pure. */
export const unreachableMajority = (
  voters: readonly string[],
  unreachable: readonly string[],
): readonly string[] => (unreachable.length >= majority(voters.length) ? unreachable : [])

/** @param isNeeded whether a failed login is an error: that host may have the newest data, and would keep running */
async function reachableAmong(
  hosts: readonly SshHost[],
  isNeeded?: (name: string) => boolean,
): Promise<SshHost[]> {
  const answers = await mapLimit(hosts, hostsAtOnce, (host) =>
    host.run(['true']).catch((error: unknown) => {
      if (!isLoginError(error) || !isNeeded?.(host.name)) return undefined
      throw loginNeeded(error, host.name)
    }),
  )
  return hosts.filter((_, at) => answers[at])
}

const datedCopyOf = (backup: Backup): DataCopy => ({
  ...copyOfBackup(backup),
  writtenMs: isFromFuture(backup, Date.now()) ? undefined : Date.parse(backup.takenAt),
})

const etcdManifests = [...manifestPlaces('etcd'), `${spareManifests}/etcd.yaml`]

const reservedIn = (files: ReadonlyMap<string, string>): number =>
  reservedFormat.tryParse(files.get(reservedFile) ?? '', reservedFile)?.generations?.main ?? 0

/** Kubespray, or whatever manages a protected cluster, rules out the `update` that would take a member back. */
const isManagedElsewhere = ({ cluster }: StepContext, files: ReadonlyMap<string, string>): boolean =>
  isOnlyProtected(cluster.spec) || kubesprayFiles.every((path) => files.has(path))

/** Finds the etcd data on every reachable host. The reachable members are the ones that are rebuilt. */
export async function surveyHosts(
  context: StepContext,
  { chosen, gone = [], backups }: SurveyRequest,
  report: Report,
  planMove: DataSurvey['planMove'],
): Promise<DataSurvey> {
  const present = await reachableAmong(context.masters, (name) => !gone.includes(name))
  const viewing = context.etcd().then(
    async ({ clients, masters }) => ({ masters, ...(await viewEtcd(clients, masters, 'main')) }),
    () => ({ masters: [], members: [], statuses: [] }),
  )
  viewing.catch(() => {})
  const known = await readExternalEtcd(present)
  const external =
    known && (await surveyExternal(context, known, { present, gone, listed: (await viewing).members }))
  const holders = external?.members.flatMap(({ host, service }) => (service && host) || []) ?? present
  const bare: SshHost[] = []
  const reserved: number[] = []
  let takesMembersBack = external !== undefined
  const asked = holders.map(async (host): Promise<Survivor[]> => {
    const manifests = await readFiles(host, [...etcdManifests, ...kubesprayFiles, reservedFile])
    reserved.push(reservedIn(manifests))
    takesMembersBack ||= isManagedElsewhere(context, manifests)
    // A host with an empty disk may not be able to run the agent yet.
    if (!external && !etcdManifests.some((path) => manifests.has(path))) {
      bare.push(host)
      return []
    }
    await provideEtcdutl(context, host, true)
    if (!external) await provideMemberTools(context, host)
    const files = await context.agents.run(host, 'copies')
    if (files?.unmounted && !gone.includes(host.name))
      throw new HoldfastError('disk-not-mounted', `${host.name}: ${files.unmounted}`, {
        remedy: `It may hold the newest etcd data. Mount it, and etcd starts again. If that disk is lost, add \`--gone ${host.name}\`.`,
      })
    if (files?.unmounted)
      warn(report, `${host.name} gets new data without its etcd disk. Never mount that disk there again.`)
    return files ? [{ ...files, host }] : []
  })
  const [sources, { masters, members, statuses }] = await Promise.all([
    Promise.all(asked).then((all) => all.flat()),
    viewing,
  ])
  // A spare is only a data source, unless no master is left.
  const survivors = sources.filter(({ isSpare }) => !isSpare || sources.every((one) => one.isSpare))
  const followed = Math.max(0, ...sources.map((one) => one.followed ?? 0))
  const uuid = external?.uuid ?? survivors[0]?.uuid ?? ''
  const controlPlanes = external?.masters ?? survivors.map(({ host }) => host)
  for (const host of external?.masters ?? []) reserved.push(reservedIn(await readFiles(host, [reservedFile])))
  const found = sources.flatMap(({ host, copies }) =>
    copies.map((copy): FolderCopy => ({ ...copy, where: host.name })),
  )
  for (const { where, folder, unreadable } of found)
    if (unreadable) warn(report, `The etcd data in ${folder} on ${where} is damaged: ${unreadable}`)
  const voters = members.filter(({ isLearner }) => !isLearner)
  const { names, away } = external
    ? externalVoters(external.members, voters, gone)
    : {
        names:
          voters.length > 0
            ? voters.map(({ name }) => masters.find(({ seat }) => seat === name)?.id ?? name)
            : context.wanted,
        away: undefined,
      }
  // etcd can start on damaged data, and serve what is left of it.
  const isGutted =
    voters.length === 1 &&
    found.some(({ kind, unreadable }) => kind === 'member' && unreadable === almostEmpty)
  const quorum = !isGutted && statuses.some(({ serves }) => serves)
  // Without quorum, the member list may predate a failover. Any two masters or spares could then be a cluster.
  const isListDoubtful = !quorum && hasSpares(context.cluster.spec.hosts ?? [])
  const unreachable = (isListDoubtful ? context.masters.map(({ name }) => name) : names)
    .filter(
      (name) =>
        away?.some(({ id }) => id === name) ??
        (!gone.includes(name) && !present.some((host) => host.name === name)),
    )
    .sort()
  const others = [...(context.cluster.spec.hosts ?? []), ...etcdHostsOf(context.cluster.spec)]
    .filter(({ name }) => !survivors.some(({ host }) => host.name === name))
    .map(({ name, address }) => context.hostOf(name, address))
  const isAmong = (hosts: readonly SshHost[], { name }: SshHost): boolean =>
    hosts.some((one) => one.name === name)
  const unsearched = others.filter((host) =>
    isAmong(context.masters, host) ? isAmong(bare, host) : !gone.includes(host.name),
  )
  const former =
    !external && survivors.length > 0 && (!quorum || chosen !== undefined)
      ? await surveyFormerMasters(context, unsearched, sources, report)
      : { copies: [], foreign: [], reserved: [] }
  const generation = Math.max(1, followed, ...found.map((copy) => copy.generation))
  const own = await backups(uuid, { main: generation })
  // With --from, the operator wants that member's data, which a rejoin would set aside.
  const rejoin =
    quorum && takesMembersBack && chosen === undefined
      ? await planRejoin(context, survivors, external?.masters ?? [])
      : undefined
  // An interrupted rejoin has stopped only its own member.
  const stopped = survivors.flatMap(({ host, isStopped }) =>
    isStopped && !rejoin?.hosts.includes(host.name) ? host.name : [],
  )
  const left = {
    etcd: 'main',
    genesis: { uuid, generation, phase: 'formed' },
    voters: names.length,
    answering: voters.filter(({ id }) => !isGutted && statuses.some(({ status }) => status?.memberId === id))
      .length,
    quorum,
    copies: rankCopies<DataCopy>([...found, ...former.copies, ...own.map(datedCopyOf)]),
    reserved: Math.max(0, ...reserved, ...former.reserved),
    stopped: [...new Set([...stopped, ...(external?.stopped ?? [])])],
  } as const
  const decision = decideRecovery(left, chosen)
  if (decision.do === 'rebuild' && unreachable.length > 0)
    report({
      type: 'warning',
      message: `${unreachable.join(', ')} cannot be reached, and may have newer data`,
    })
  const missing = external?.members.flatMap(({ id, service }) => (service ? [] : id)) ?? unreachable
  if (decision.do === 'rebuild' && takesMembersBack && missing.length > 0)
    warn(
      report,
      `etcd is rebuilt without ${andList(missing)}. If such a host returns with its old data, run \`holdfast recover ${context.cluster.metadata.name} --yes\` again before any playbook.`,
    )
  if (decision.do === 'rebuild')
    for (const { name } of bare)
      warn(
        report,
        `${name} has no control plane files. If it was reinstalled, its Node will be deleted, so that it can rejoin. Its labels and taints are kept.`,
      )
  // Unlike a master with its own member, such a master can use the new data at once.
  const unheld = external
    ? context.masters
        .filter((host) => !isAmong(present, host) && !gone.includes(host.name))
        .map(({ name }) => name)
    : []
  if (decision.do === 'rebuild' && unheld.length > 0)
    warn(
      report,
      `The control plane on ${andList(unheld)} cannot be stopped. If it is running, restart it afterwards, because its caches have the old data.`,
    )
  const named = others.filter((host) => gone.includes(host.name) && !isAmong(present, host))
  const answering = await reachableAmong(named.filter((host) => !isAmong(context.masters, host)))
  const lost = named.filter((host) => !isAmong(answering, host)).map(({ name }) => name)
  if (lost.length > 0)
    report({
      type: 'note',
      message: `Stateless pods on ${andList(lost)} will be replaced if they have no other replica, or tolerate every taint.`,
    })
  const damaged = found.find((copy) => decision.do === 'rebuild' && decision.from === copy && copy.unreadable)
  const source = sources.find(({ host }) => host.name === damaged?.where)?.host
  return {
    cluster: context.cluster.metadata.name,
    masters: survivors.map(({ host, etcdVersion }) => ({ id: host.name, etcdVersion })),
    async readers() {
      const readers = await Promise.all(controlPlanes.map((host) => readerOn(context, host)))
      return readers.map((one) => ({ ...one, quotaBytes: external?.quotaBytes ?? one.quotaBytes }))
    },
    etcds: [{ ...left, decision }],
    unreachableVoters:
      isListDoubtful && unreachable.length >= 2 ? unreachable : unreachableMajority(names, unreachable),
    isPlaceholder: survivors.some(({ isPlaceholder }) => isPlaceholder),
    async checkSpace(sizeBytes) {
      const mounted = survivors.filter(({ unmounted }) => !unmounted)
      await Promise.all(mounted.map(({ host }) => context.agents.run(host, 'check-room', { sizeBytes })))
    },
    async rebuild([main], dependencies) {
      if (main)
        await rebuildOnHosts(
          {
            context,
            report,
            survivors,
            isGutted,
            lost,
            absent:
              away?.flatMap(({ host }) => host ?? []) ??
              context.masters.filter((host) => !isAmong(present, host) && !gone.includes(host.name)),
            external: external && { masters: external.masters, wasStopped: external.stopped.length > 0 },
            workers: await reachableAmong(others.filter((host) => !isAmong(former.foreign, host))),
          },
          main,
          dependencies,
        )
    },
    salvage:
      damaged &&
      source &&
      (async (file) => {
        const found = await fetchSalvage(context, source, { folder: damaged.folder, omit: [] }, file)
        const isLatest = damaged.kind === 'member' && names.length === 1
        if (unheld.length > 0 && !(isLatest && found.isExact))
          throw new HoldfastError(
            'host-unreachable',
            `The controller-manager on ${andList(unheld)} cannot be held back from salvaged data`,
            {
              remedy: `It could delete objects whose owners are missing. Bring that host back, or turn it off and add \`--gone ${unheld[0]}\`.`,
            },
          )
        return {
          ...(isLatest ? found : notExact(found, 'Another member may have accepted later writes')),
          encryption: await readEncryption(external?.masters[0] ?? source),
        }
      }),
    stop: () => Promise.all(survivors.map(({ host }) => context.agents.run(host, 'stop-control-plane'))),
    holdsControllers: () => holdsControllers(controlPlanes),
    planMove: survivors.some(({ hasMoved }) => hasMoved) ? planMove : rejoin && (async () => rejoin),
    resume: async () => {},
  }
}

/** Prints the host's CA, its reserved generation, and the directories with a member's data, newest first. */
const probe = `${printing}
file ${nodesAuthority}
file ${reservedFile}
for data; do shift; set -- "$@" "$data"/member "$data"/set-aside-*/member; done
text folders "$(ls -dt "$@" ${stateFolder}/etcd-2*/member | sed 's,/member$,,')"`

const probeTimeoutMs = 15_000
/** Includes installing the agent. */
const readTimeoutMs = 3 * 60_000

/**
 * Finds etcd data on hosts that are no longer masters or spares. A host that fails only causes a warning.
 * @param sources the masters and spares, which show what belongs to this cluster
 * @returns the copies, the hosts that belong to another cluster, and the generations that the others know as reserved
 */
async function surveyFormerMasters(
  { agents }: Pick<StepContext, 'agents'>,
  hosts: readonly SshHost[],
  sources: readonly Survivor[],
  report: Report,
): Promise<{ copies: FolderCopy[]; foreign: SshHost[]; reserved: number[] }> {
  const authorities = (files: ReadonlyMap<string, string>) => certificatesIn(files.get(nodesAuthority) ?? '')
  const ours = (await Promise.all(sources.map(({ host }) => readFiles(host, [nodesAuthority])))).flatMap(
    authorities,
  )
  const clusterIds = sources.flatMap(({ followedId, copies }) => [
    followedId,
    ...copies.map(({ clusterId }) => clusterId),
  ])
  const dataFolders = new Set([dataFolderIn({}), ...sources.map(({ dataFolder }) => dataFolder)])
  const foreign: SshHost[] = []
  const reserved: number[] = []

  async function copiesOn(host: SshHost): Promise<FolderCopy[]> {
    const { stdout, stderr } = await host.run(['sh', '-c', probe, 'sh', ...dataFolders], {
      timeoutMs: probeTimeoutMs,
    })
    const printed = parsePrinted(stdout)
    const [folders, theirs] = [printed.get('folders')?.split('\n'), authorities(printed)]
    if (theirs.length > 0 && !theirs.some((one) => ours.includes(one))) {
      foreign.push(host)
      throw new Error("it has another cluster's CA")
    }
    reserved.push(reservedIn(printed))
    const failure = failureIn(stderr)
    if (failure) warn(report, `${host.name} may have etcd data that cannot be seen: ${failure}`)
    if (!folders) return []
    const { copies, errors } = await within(readTimeoutMs, agents.run(host, 'old-copies', { folders }))
    for (const error of errors) warn(report, `Cannot read the etcd data on ${host.name} in ${error}`)
    return copies.map((copy) => {
      const isForeign = !copy.clusterId || !clusterIds.includes(copy.clusterId)
      // Only the indexes of the same attempt are compared.
      return { ...copy, where: host.name, isOnWorker: true, isForeign, attempt: isForeign ? 0 : copy.attempt }
    })
  }

  const found = await mapLimit(hosts, hostsAtOnce, (host) =>
    copiesOn(host).catch((error: unknown) => {
      warn(report, `${host.name} was not searched for etcd data: ${messageWithRemedy(error)}`)
      return []
    }),
  )
  return { copies: found.flat(), foreign, reserved }
}
