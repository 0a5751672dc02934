import type { ErrorCode } from '../../base/error-codes.ts'
import { HoldfastError, hasCode, InvalidInputError, messageOf } from '../../base/errors.ts'
import { asStep, warn } from '../../base/events.ts'
import { printable } from '../../base/printable.ts'
import { connectTo, unreachableHostCache } from '../../clouds/ssh.ts'
import { refuseExternalEtcd } from '../../control-plane/kubeadm/host/external-etcd.ts'
import { type HostFacts, readHostFacts } from '../../control-plane/kubeadm/host/facts.ts'
import type { Revision } from '../../control-plane/kubeadm/host/revision.ts'
import { clusterIn } from '../../control-plane/kubeadm/host/settings.ts'
import { openAccess, type SshSettings } from '../../control-plane/kubeadm/observe/access.ts'
import {
  adoptionProblems,
  declarationOf,
  withManualChanges,
} from '../../control-plane/kubeadm/observe/adoption.ts'
import {
  findLogins,
  type KnownLogins,
  ownLogin,
  soughtNode,
} from '../../control-plane/kubeadm/observe/find-logins.ts'
import { localSpec } from '../../control-plane/kubeadm/revisions/cache.ts'
import { readCopy } from '../../control-plane/kubeadm/revisions/copies.ts'
import { describeChange, specChanges } from '../../control-plane/kubeadm/revisions/fields.ts'
import { type FoundSpec, findSpec } from '../../control-plane/kubeadm/revisions/find.ts'
import { legacyRevision } from '../../control-plane/kubeadm/revisions/legacy.ts'
import { resetSpec } from '../../control-plane/kubeadm/revisions/sync.ts'
import { untilReady } from '../../control-plane/kubeadm/steps/step-context.ts'
import { describeDiagnosis } from '../../core/diagnosis/text.ts'
import type { HostNode } from '../../core/plan/host-node.ts'
import type { Node } from '../../kube/api/objects.ts'
import { listNodes } from '../../kube/kubeadm/nodes.ts'
import { mastersAmong, poolAmong } from '../../spec/host-roles.ts'
import type { ClusterSpec, HostSpec } from '../../spec/types.ts'
import { writeCluster } from '../../spec/write.ts'
import { tryReadDeclared } from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { checkWritable } from '../../state/store/open.ts'
import { diagnoseHost } from '../diagnosis/diagnose.ts'
import type { Operation } from '../operation.ts'
import { saveUnapplied } from './sync.ts'

export interface AdoptOptions {
  /** Default: the name recorded by the cluster's agents, or `kubernetes`. */
  cluster: string | undefined
  address: string
  ssh: SshSettings
  /** SSH addresses of other nodes, by their names. */
  addresses?: Readonly<Record<string, string>>
  /** The only change that it makes: renews this master's certificates if they have expired. */
  renewsCertificates?: boolean
}

export interface Adopted {
  cluster: string
  kubernetesVersion: string
  server: string
  nodes: (Pick<HostNode, 'name' | 'address' | 'member' | 'unreachable' | 'usesExternalEtcd'> & {
    isMaster: boolean
  })[]
  /** Why the API could not be used. The cluster's own spec was adopted as it is. */
  apiError?: string
  /** The text of `host diagnose` in that case. */
  diagnosis?: string | undefined
}

interface Adoption {
  operation: Operation
  cluster: string
  known: KnownLogins
}

/**
 * Inspects a kubeadm cluster and records how to reach its hosts. Changes nothing on them, so it can be repeated at any
 * time, including from another workstation. A cluster that Holdfast manages has its own spec, and needs no API.
 * @throws InvalidInputError with everything that keeps Holdfast from managing it. Nothing is recorded in that case.
 */
export async function adoptCluster(operation: Operation, options: AdoptOptions): Promise<Adopted> {
  try {
    return await adopt(operation, options)
  } catch (error) {
    // A manifest that cannot be parsed has no code.
    const own = error instanceof HoldfastError ? error : undefined
    const mayBeDown = !own || hasCode(own, 'no-master', 'certificates-expired', 'cluster-not-supported')
    const diagnosis = mayBeDown ? await whyDown(operation, options, options.cluster) : undefined
    if (!diagnosis) throw error
    if (own && own.code !== 'no-master')
      throw new HoldfastError(own.code as ErrorCode, `${own.message}\n${diagnosis}`, { remedy: own.remedy })
    throw new HoldfastError('no-master', diagnosis, {
      remedy: 'Nothing was changed. Adopt the cluster once its API is up.',
    })
  }
}

async function adopt(operation: Operation, options: AdoptOptions): Promise<Adopted> {
  const { address, ssh, addresses: given = {} } = options
  const { store } = operation
  await checkWritable(store)
  if (options.cluster !== undefined) await refuseOtherCluster(operation, options.cluster)
  const login = await ownLogin({ address, ...ssh }, given, operation)
  const entry: HostSpec = { name: login.address, ...login, role: 'master' }
  const copy = await readCopy(connectTo(entry, operation))
  const recorded = copy.identity.length > 0 ? (copy.revision ?? copy.settings) : undefined
  const facts = await readEntry(operation, entry, options, recorded !== undefined)
  const cluster = options.cluster ?? (recorded ? clusterIn(recorded).metadata.name : 'kubernetes')
  await refuseOtherCluster(operation, cluster)
  const former =
    (await tryReadDeclared(store, cluster).catch(() => undefined))?.declaration.cluster.spec.hosts ?? []
  const known = { entry: login, entryNode: facts.nodeName ?? facts.hostname, given, former }
  const connecting = { ...operation, silent: unreachableHostCache() }
  const adoption = { operation: connecting, cluster, known }
  const stored = recorded && (await findSpec(connecting, cluster, known, copy, recorded))
  const masters = stored ? poolAmong(stored.cluster.spec.hosts ?? []) : [entry]
  let nodes: Node[]
  try {
    nodes = await openAccess(cluster, masters, connecting).readApi(listNodes)
  } catch (error) {
    if (!stored) throw error
    const diagnosis = await whyDown(connecting, options, cluster)
    const server = facts.servers['admin.conf'] ?? facts.servers['kubelet.conf'] ?? ''
    return { ...(await adoptSpec(adoption, stored)), server, apiError: messageOf(error), diagnosis }
  }
  return adoptNodes(adoption, nodes, stored)
}

/** Undefined if the API is up, or the diagnosis fails. */
async function whyDown(
  operation: Operation,
  { address, ssh }: AdoptOptions,
  cluster?: string,
): Promise<string | undefined> {
  const found = await diagnoseHost({ address, ssh, cluster }, operation).catch(() => undefined)
  return found?.causes.length && !found.isApiUp ? describeDiagnosis(found, found.facts).join('\n') : undefined
}

async function adoptSpec(adoption: Adoption, stored: FoundSpec): Promise<Omit<Adopted, 'server'>> {
  const { hosts = [], kubernetesVersion } = stored.cluster.spec
  refuseUnknownNodes(adoption, hosts)
  await record(adoption, stored.cluster, stored.revision)
  const { machines } = await (await adoption.operation.cloud('hosts')).observe(adoption.cluster)
  const nodes = machines.map(({ id, address, role, trouble }) => ({
    name: id,
    address,
    isMaster: role === 'master',
    ...(trouble && { unreachable: trouble }),
  }))
  return { cluster: adoption.cluster, kubernetesVersion: `v${kubernetesVersion}`, nodes }
}

async function adoptNodes(
  adoption: Adoption,
  nodes: readonly Node[],
  stored: FoundSpec | undefined,
): Promise<Adopted> {
  const { operation, cluster, known } = adoption
  const [sought, declared] = [nodes.map(soughtNode), stored?.cluster.spec.hosts ?? known.former]
  refuseUnknownNodes(adoption, sought)
  const logins = (
    await findLogins(sought, { ...known, former: [...declared, ...known.former] }, operation)
  ).map((login): HostSpec => {
    const { role, zone, power } = declared.find(({ name }) => name === login.name) ?? {}
    const { zone: _zone, power: _power, ...rest } = login
    // The entry may be a spare, which has no apiserver.
    return {
      ...rest,
      ...(stored && role && role !== 'node' && { role: 'master' }),
      ...(zone && { zone }),
      ...(power && { power }),
    }
  })
  const entry: HostSpec = { ...known.entry, name: known.entry.address, role: 'master' }
  const observed = await openAccess(
    cluster,
    mastersAmong(logins).length > 0 ? logins : [entry, ...logins],
    operation,
  ).observe({ isReadOnly: true })
  const problems = adoptionProblems(observed)
  if (problems.some(({ severity }) => severity === 'error'))
    throw new InvalidInputError('Holdfast cannot manage this cluster', problems, 'Nothing was changed.')
  for (const { message, remedy } of problems) warn(operation.report, `${message}. ${remedy}`)
  const found = declarationOf(cluster, observed, logins)
  if (!stored) await record(adoption, found, undefined)
  else {
    const own = await localSpec(stored.revision, { ...found, spec: { hosts: [...declared, ...logins] } })
    const spec = withManualChanges(own, found, stored.isUnfinished)
    const { revision, settings } = stored
    // The settings of an earlier release are stale in the fields that were just observed.
    const base =
      settings && revision.revision === 0
        ? legacyRevision(settings, { ...revision, declaration: writeCluster(spec) })
        : revision
    await record(adoption, spec, base)
  }
  return {
    cluster,
    kubernetesVersion: observed.configuration.kubernetesVersion,
    server: observed.server,
    nodes: observed.nodes.map((node) => ({
      ...node,
      isMaster: node.usesExternalEtcd ?? node.member !== undefined,
    })),
  }
}

async function record(
  { operation, known }: Adoption,
  cluster: ClusterSpec,
  base: Revision | undefined,
): Promise<void> {
  const detours = (cluster.spec.hosts ?? [])
    .filter(({ jump }) => jump && jump !== known.entry.jump)
    .map(({ name }) => name)
  if (detours.length > 0)
    operation.report({
      type: 'note',
      message: `SSH reaches ${detours.join(', ')} only through a jump host. While that is down, Holdfast cannot reach them.`,
    })
  const stored = base ? clusterIn(base) : cluster
  for (const change of specChanges(stored, cluster))
    operation.report({
      type: 'note',
      message: `Found on the hosts, for the next update to store: ${describeChange(change)}`,
    })
  if (stored.metadata.name !== cluster.metadata.name)
    warn(
      operation.report,
      printable(
        `Other operators know this cluster as ${stored.metadata.name}. An update from here makes the agents file backups under ${cluster.metadata.name}.`,
      ),
    )
  await saveUnapplied(operation, cluster)
  await resetSpec(operation.store, cluster, base)
}

function refuseUnknownNodes({ known }: Adoption, hosts: readonly { name: string }[]): void {
  const names = hosts.map(({ name }) => name)
  const unknown = Object.keys(known.given).find((name) => !names.includes(name))
  if (unknown) throw new InvalidInputError(`Node "${unknown}" not found`, [], `Nodes: ${names.join(', ')}.`)
}

async function refuseOtherCluster({ store }: Operation, cluster: string): Promise<void> {
  const present = await store.get(keys.clusterSpec(cluster))
  if (!present || /^ {2}cloud: hosts$/m.test(present.value)) return
  throw new HoldfastError('cluster-exists', `Cluster ${cluster} already exists`, {
    remedy: 'Choose another name with --cluster.',
  })
}

/** @throws HoldfastError `cluster-not-supported`, `certificates-expired` */
async function readEntry(
  operation: Operation,
  entry: HostSpec,
  { renewsCertificates }: AdoptOptions,
  hasSpec: boolean,
): Promise<HostFacts> {
  const host = connectTo(entry, operation)
  const facts = await readHostFacts(host)
  if (!facts.manifests.includes('kube-apiserver')) {
    // A spare, or a master whose recovery was interrupted.
    if (hasSpec) return facts
    throw new HoldfastError('cluster-not-supported', `${host.name} is not a kubeadm master`, {
      remedy: 'Specify a host that has /etc/kubernetes/manifests/kube-apiserver.yaml, or a spare.',
    })
  }
  const expired = facts.expired.filter((file) => file !== 'super-admin.conf')
  if (expired.length === 0) return facts
  if (!renewsCertificates) {
    throw new HoldfastError(
      'certificates-expired',
      `On ${host.name}, these certificates have expired or are not valid yet: ${expired.join(', ')}`,
      {
        remedy:
          'Add --renew-certificates. It renews them, and restarts the apiserver, the controller-manager and the scheduler.',
      },
    )
  }
  await refuseExternalEtcd([host])
  await asStep(operation.report, 'renew', `Renew the certificates of ${host.name}`, async () => {
    await (await operation.hostsProvider()).agents.run(host, 'renew-certificates')
    // Without quorum, the apiserver never becomes ready.
    await untilReady(openAccess(host.name, [entry], operation), host).catch(
      (error: unknown) => hasSpec || Promise.reject(error),
    )
  })
  return facts
}
