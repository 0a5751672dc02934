import { HoldfastError } from '../../base/errors.ts'
import { asStep } from '../../base/events.ts'
import { splitBrainProblems } from '../../control-plane/kubeadm/checks/split-brain.ts'
import { readSpecCache, writeSpecCache } from '../../control-plane/kubeadm/host/revision.ts'
import { protectAgain } from '../../control-plane/kubeadm/plan/protection.ts'
import { clientProblems } from '../../control-plane/kubeadm/preflight/api-clients.ts'
import { copiedManifests } from '../../control-plane/kubeadm/preflight/cluster.ts'
import { irreversible } from '../../control-plane/kubeadm/preflight/endpoint.ts'
import { retirementProblems } from '../../control-plane/kubeadm/preflight/retirement.ts'
import {
  type Conversion,
  conversionFormat,
  originalOf,
  readConversion,
} from '../../control-plane/kubeadm/steps/undo.ts'
import { nodesIn } from '../../core/plan/convert.ts'
import { simulateQuorum } from '../../core/plan/quorum-line.ts'
import { planUndo, undoProblems } from '../../core/plan/undo-conversion.ts'
import { withHostRoles } from '../../spec/change.ts'
import { assumeCurrent, hasSpares, masterNames } from '../../spec/host-roles.ts'
import { isOnlyProtected, protectionProblems, withReadOnlyAgents } from '../../spec/protection.ts'
import type { CurrentHost, Declaration } from '../../spec/types.ts'
import { readDeclared } from '../../state/declared.ts'
import { keys } from '../../state/store/keys.ts'
import { guardSteps } from '../baseline/for-plan.ts'
import { actOn } from '../cluster/act.ts'
import type { Applied } from '../cluster/apply.ts'
import { type ChangeOptions, changeCluster, type ShownChange } from '../cluster/change.ts'
import { throwOnProblems } from '../cluster/create.ts'
import { writeDeclared } from '../cluster/replace.ts'
import { validateCluster } from '../cluster/validate.ts'
import { withOperationLock } from '../lock.ts'
import { currentSpec, type Operation, openCluster } from '../operation.ts'
import { runSteps } from '../run-steps.ts'
import { amendSpec, readCurrentRoles, roleChange } from './hosts.ts'
import { binWarnings, releaseObjects } from './release.ts'

/** Changes the masters, spares or load balancer of a cluster on hosts, after recording how to undo that. */
export async function convertCluster(
  operation: Operation,
  cluster: string,
  change: (present: Declaration<CurrentHost>) => Declaration,
  { choosesRoles, ...options }: ChangeOptions & { choosesRoles: boolean },
): Promise<Applied> {
  const { store } = operation
  const write = (record: Conversion): Promise<unknown> =>
    store.put(keys.conversion(cluster), conversionFormat.write(record))
  const asPresent = await asStep(operation.report, 'roles', `Connect to the hosts of ${cluster}`, () =>
    readCurrentRoles(operation, cluster),
  )
  const convert = (declaration: Declaration): Declaration =>
    withReadOnlyAgents(change(asPresent(declaration)), false)
  const applied = await changeCluster(operation, cluster, convert, {
    ...options,
    ...(choosesRoles && roleChange),
    async beforeChange({ declared, steps }) {
      const { hosts = [], balancer } = asPresent(declared.declaration).cluster.spec
      // An unfinished conversion keeps its record, even if it continues with other masters.
      if (steps.length === 0 || (await readConversion(store, cluster))?.isFinished === false) return
      const context = (await operation.hostsProvider()).stepContext(declared.declaration.cluster)
      // Without this observation, the conversion could not be undone completely.
      const observed = steps.some(({ action }) => action === 'found-cluster')
        ? undefined
        : await context.observe()
      const spares = hasSpares(hosts)
        ? hosts.flatMap(({ name, role }) => (role === 'spare' ? name : []))
        : undefined
      await write({
        masters: masterNames(hosts),
        spares,
        balancer,
        isFinished: false,
        original: observed && originalOf(observed),
        ...(isOnlyProtected(declared.declaration.cluster.spec) && { wasProtected: true }),
      })
    },
  })
  const record = options.apply ? await readConversion(store, cluster) : undefined
  if (record && !record.isFinished)
    await shareRecord(operation, cluster, () => write({ ...record, isFinished: true }))
  return { ...applied, problems: applied.problems.filter(({ message }) => message !== irreversible.message) }
}

/** Changes the rollback state for every operator. */
const shareRecord = (operation: Operation, cluster: string, change: () => Promise<unknown>): Promise<void> =>
  withOperationLock(operation, cluster, async () => {
    await change()
    await amendSpec(operation, cluster)
  })

/**
 * Reverts a cluster to its state before its last `convert`, wherever that stopped. It can be killed and run again.
 * @throws HoldfastError `nothing-to-undo`
 */
export async function undoConversion(
  operation: Operation,
  cluster: string,
  options: ChangeOptions,
): Promise<ShownChange> {
  const { store } = operation
  const declaration = await currentSpec(operation, cluster)
  const record = await readConversion(store, cluster)
  if (!record) {
    throw new HoldfastError('nothing-to-undo', `There is no record of a conversion of ${cluster}`, {
      remedy:
        'List the previous masters in --masters. An earlier release kept the record only on the workstation that converted it.',
    })
  }
  // Only the first conversion's changes can all be taken back from the hosts.
  const isReadOnly = !!record.original && !!record.wasProtected
  const change = (present: Declaration): Declaration =>
    withReadOnlyAgents(asBefore(present, record), isReadOnly)
  const shown = record.original
    ? await undoFirst(operation, cluster, change, options)
    : await changeCluster(operation, cluster, change, { ...options, ...roleChange })
  // The record stays while a host that was unreachable still has to be reverted.
  const isHost = (path: string): boolean =>
    !!declaration.cluster.spec.hosts?.some(({ name }) => name === path)
  const isDone = options.apply && (!record.original || !shown.problems.some(({ path }) => isHost(path)))
  if (isDone) await shareRecord(operation, cluster, () => store.delete(keys.conversion(cluster)))
  return shown
}

function asBefore(declaration: Declaration, { masters, spares = [], balancer }: Conversion): Declaration {
  const { cluster, groups } = withHostRoles(declaration, { masters, spares })
  const { balancer: _, ...spec } = cluster.spec
  return { cluster: { ...cluster, spec: { ...spec, ...(balancer && { balancer }) } }, groups }
}

/** Also removes everything that Holdfast added to the hosts, unless it was protecting them. */
async function undoFirst(
  operation: Operation,
  cluster: string,
  change: (declaration: Declaration) => Declaration,
  { apply, drain }: ChangeOptions,
): Promise<ShownChange> {
  const kubeadm = await operation.hostsProvider()
  const plan = async (): Promise<ShownChange> => {
    const opened = await openCluster(operation, cluster)
    const { cloud, declaration } = opened
    const wanted = assumeCurrent(change(declaration)).cluster
    const masters = masterNames(wanted.spec.hosts)
    const access = kubeadm.access(wanted)
    const observed = await access.observe()
    const { nodes } = observed
    const steps = [...planUndo(nodes, masters), ...(isOnlyProtected(wanted.spec) ? protectAgain(wanted) : [])]
    return {
      cluster,
      steps,
      quorum: simulateQuorum(steps, await cloud.observe(cluster)),
      problems: [
        ...(await splitBrainProblems(access, observed)),
        ...undoProblems(nodes, masters),
        ...protectionProblems(wanted),
        ...(nodesIn(steps, 'restore-etcd').length > 0 ? copiedManifests(observed) : []),
        ...(await clientProblems(access, observed, {
          masters,
          shared: undefined,
          balanced: [],
          kubeconfigs: 'former',
        })),
        ...(await retirementProblems(access.hostOf, observed, nodesIn(steps, 'undo-master'))),
        ...(wanted.spec.recycleBin ? await binWarnings(opened) : []),
      ],
    }
  }
  if (!apply) return plan()
  return withOperationLock(operation, cluster, async () => {
    const shown = await plan()
    throwOnProblems(shown.problems, `The conversion of ${cluster} cannot be undone`)
    const declared = await readDeclared(operation.store, cluster)
    await writeDeclared(operation, declared, change(declared.declaration))
    await amendSpec(operation, cluster, change)
    await writeSpecCache(operation.store, cluster, {
      ...(await readSpecCache(operation.store, cluster)),
      isUndone: true,
    })
    const at = { operation, cluster: await openCluster(operation, cluster) }
    const { guard } = guardSteps(operation, at.cluster, shown.steps, { drain, isRepair: true })
    const after = async (): Promise<void> => {
      const undone = await openCluster(operation, cluster)
      await validateCluster(operation, undone, { waitMs: 5 * 60_000, mustPass: true }).finally(
        // The agents are gone even if the cluster is unhealthy.
        () => releaseObjects(operation, undone),
      )
    }
    await runSteps(operation, shown.steps, (step) => actOn(at, step), { guard, after })
    return shown
  })
}
