import { join } from 'node:path'
import { etcdToolsFolder } from '../../../agent/command.ts'
import { ports } from '../../../base/constants.ts'
import { HoldfastError } from '../../../base/errors.ts'
import { readFacts, search } from '../../../base/exec/facts.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { isLoginError, type LoginError } from '../../../base/exec/ssh-errors.ts'
import { masterManifests } from '../../../core/plan/host-node.ts'
import type { EtcdMember } from '../../../kube/etcd/client.ts'
import { dataFolderIn, quotaOf } from '../../../kube/kubeadm/static-pod.ts'
import { compareVersions } from '../../../spec/kubernetes-version.ts'
import { andList } from '../../../spec/nearest.ts'
import type { EtcdService } from '../host/etcd-service.ts'
import type { ExternalEtcd } from '../host/external-etcd.ts'
import { hostFacts } from '../host/facts.ts'
import { manifestPlaces, manifestsFolder, newerEtcdutl, recoveryManifests } from '../host/paths.ts'
import { readFiles } from '../host/read-files.ts'
import { readCopy } from '../revisions/copies.ts'
import { provideEtcdTools } from '../steps/etcd-tools.ts'
import type { StepContext } from '../steps/step-context.ts'
import { type ExternalMember, findExternalMembers } from './external-members.ts'
import { entryOf } from './rebuild.ts'

/** What a recovery needs to know about an external etcd, besides its data. */
export interface ExternalSurvey {
  uuid: string
  members: readonly ExternalMember[]
  /** The reachable masters that have a control plane, with or without a member. */
  masters: readonly SshHost[]
  /** Those whose control plane a recovery has left stopped. */
  stopped: readonly string[]
  /** The lowest of the members. */
  quotaBytes: number
}

/** A failed login is not a lost host: it may have the newest data, and would keep running. */
export const loginNeeded = (error: LoginError, name: string): HoldfastError =>
  new HoldfastError(error.code, error.message, {
    remedy: `${error.remedy} If its disk is lost or erased, add \`--gone ${name}\`.`,
  })

const isGone = ({ id, name }: ExternalMember, gone: readonly string[]): boolean =>
  gone.includes(id) || gone.includes(name)

/**
 * The voters' names as `--gone` takes them, and the members that cannot be reached. Pure.
 * @param voters empty if no member responds. Then any member may be one.
 */
export const externalVoters = (
  members: readonly ExternalMember[],
  voters: readonly EtcdMember[],
  gone: readonly string[],
): { names: string[]; away: ExternalMember[] } => ({
  names: members.flatMap(({ id, peerUrl = '' }) =>
    voters.length === 0 || entryOf({ peerUrl }, voters) ? id : [],
  ),
  away: members.filter((one) => (!one.host || one.error !== undefined) && !isGone(one, gone)),
})

const unsupported = (why: string, remedy: string): HoldfastError =>
  new HoldfastError(
    'cluster-not-supported',
    `Holdfast cannot replace the data of this external etcd: ${why}`,
    {
      remedy: `Nothing was changed. ${remedy}`,
    },
  )

const useInstaller = 'Restore a backup with the tool that installed etcd.'

/**
 * Also gives the members' hosts the tools that they lack.
 * @param present the reachable masters
 * @throws HoldfastError `cluster-not-supported`, or the error of a failed login
 */
export async function surveyExternal(
  context: StepContext,
  etcd: ExternalEtcd,
  found: { present: readonly SshHost[]; listed: readonly EtcdMember[]; gone: readonly string[] },
): Promise<ExternalSurvey> {
  if (etcd.overrides.length > 0)
    throw unsupported(
      `the apiservers also use a separate etcd, such as one for events (${etcd.overrides.join(', ')})`,
      useInstaller,
    )
  const members = await findExternalMembers(context, etcd, found.listed)
  for (const member of members) {
    const { id, host, error, service } = member
    if (isLoginError(error) && !isGone(member, found.gone)) throw loginNeeded(error, id)
    if (service) refuseService(id, service)
    else if (host && !error && !isGone(member, found.gone)) await refuseOtherEtcd(host)
  }
  const services = members.flatMap(({ host, service }) => (host && service ? { host, service } : []))
  if (services.length === 0)
    throw unsupported(
      `SSH reaches no host with an etcd service at ${andList(members.map(({ address }) => address))}`,
      'If those are your hosts, start them, and run `holdfast host adopt` again, with `--host MEMBER=ADDRESS` if SSH uses other addresses. If a provider manages etcd, restore a backup with its tools.',
    )
  await Promise.all(services.map(({ host, service }) => provideTools(context, host, service)))
  const controlPlanes = (await Promise.all(found.present.map(readControlPlane))).flat()
  const masters = controlPlanes.map(({ host }) => host)
  return {
    uuid: (await Promise.any(masters.map(readCopy))).identity[0] ?? '',
    members,
    masters,
    stopped: controlPlanes.flatMap(({ host, isStopped }) => (isStopped ? host.name : [])),
    quotaBytes: Math.min(...services.map(({ service }) => quotaOf(service.settings['quota-backend-bytes']))),
  }
}

function refuseService(id: string, { unit, wrapper, settings }: EtcdService): void {
  const what = `${unit} on ${id}`
  if (wrapper) throw unsupported(`${what} runs etcd through ${wrapper}`, useInstaller)
  if (/^(1|t|true)$/i.test(settings['force-new-cluster'] ?? ''))
    throw unsupported(
      `${what} has force-new-cluster, so it would start a cluster of its own`,
      'Remove that setting, then rerun the command.',
    )
}

/** Without these signs, the host was reinstalled, and has nothing to stop or to keep. */
export async function refuseOtherEtcd(host: Pick<SshHost, 'name' | 'run'>): Promise<void> {
  const { client } = ports.etcd.main
  const files = search(`ls -d ${manifestsFolder}/etcd.yaml ${dataFolderIn({})}/member`)
  const found = await readFacts(host, { ports: hostFacts.ports, files })
  const signs = [...(found.ports.includes(client) ? [`a process on port ${client}`] : []), ...found.files]
  if (signs.length === 0) return
  throw unsupported(
    `${host.name} has ${andList(signs)}, but no systemd service named etcd* for that member`,
    `If its unit is masked, unmask it. If etcd runs in a container there, restore a backup with the tool that installed it. If that etcd is unused and stopped, add \`--gone ${host.name}\`.`,
  )
}

async function provideTools(context: StepContext, host: SshHost, { binary }: EtcdService): Promise<void> {
  const version =
    /Version: (\d+\.\d+\.\d+)/.exec((await host.run([binary, '--version'])).stdout)?.[1] ?? '0.0.0'
  if (compareVersions(version, '3.5.0') < 0)
    throw unsupported(`${host.name} has etcd ${version}, which is older than 3.5`, useInstaller)
  await provideEtcdTools(context, host, version)
  // Earlier tools cannot bump the revision.
  if (compareVersions(version, '3.5.10') >= 0) return
  const folder = await context.etcdTools(host, '3.6')
  await host.upload(join(folder, 'etcdutl'), `${etcdToolsFolder}/${newerEtcdutl}`, { mode: 0o755 })
}

/** Empty if the host was reinstalled. */
async function readControlPlane(host: SshHost): Promise<{ host: SshHost; isStopped: boolean }[]> {
  const files = await readFiles(host, masterManifests.flatMap(manifestPlaces))
  const isStopped = masterManifests.some(
    (name) => files.has(`${recoveryManifests}/${name}.yaml`) && !files.has(`${manifestsFolder}/${name}.yaml`),
  )
  return manifestPlaces('kube-apiserver').some((path) => files.has(path)) ? [{ host, isStopped }] : []
}
