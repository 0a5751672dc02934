import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import type { Identity } from '../../../agent/instance-provider.ts'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import type { UserData } from '../../../core/user-data.ts'
import { withDeath } from '../reconcile.ts'
import { localPaths, makePrivateFolder, removeClusterFolder, writeRecord } from '../records/records.ts'
import type { LocalMachine } from '../types.ts'
import { recordAddress, takeAddress } from './addresses.ts'
import { removeTarget } from './balancer.ts'
import { storedClaims } from './claims.ts'
import { shareImages } from './images.ts'
import { type HeldCluster, note, type Runtime, updateCluster, updateMachine, warn } from './state.ts'
import { presentVolumes } from './volumes.ts'

/** A failed action is retried after this time. */
const retryMs = 2_000

/** Opens a machine's socket. Passed in, because the API is built on top of the machines. */
export type OpenSocket = (held: HeldCluster, machineId: string) => Promise<void>

/**
 * Creates a machine for a group. It takes an ID and an address now and starts in the background. If the start fails,
 * only a death in the group's record remains.
 */
export function startNew(
  runtime: Runtime,
  held: HeldCluster,
  group: string,
  zone: string,
  open: OpenSocket,
): void {
  const { home } = runtime
  const declared = held.cluster.groups[group]
  if (!declared) return
  const { userData, assets } = declared
  if (!assets) {
    throw new HoldfastError('assets-missing', `Group ${group} has no assets configured`)
  }
  const suffix = freeSuffix(runtime)
  const id = `${group}-${suffix}`
  const address = takeAddress(held)
  const machine: LocalMachine = {
    id,
    cluster: held.name,
    group,
    role: declared.role,
    zone,
    address,
    device: `${home.prefix}-${suffix}`,
    state: 'starting',
    bootedAt: new Date(runtime.now()).toISOString(),
    made: { userData, assets },
  }
  held.machines.set(id, machine)
  held.busy.set(id, 'starting')
  note(runtime, held, `${id} starts at ${address} in ${zone}`)
  const begin = async () => {
    await recordAddress(runtime, held, address, async () => {
      await makePrivateFolder(localPaths(home).machineSocketDir(held.name, id))
      await writeRecord(localPaths(home).machineRecord(held.name, id), machine)
    })
    await boot(runtime, held, id, open)
  }
  inBackground(runtime, held, id, begin, async (error) => {
    await recordDeath(runtime, held, machine, 0, messageOf(error))
    await runtime.actions.killMachine(home, machine)
    await clearAway(runtime, held, id)
  })
}

/** Starts a machine again on its own disk and with its own ID. */
export function restart(runtime: Runtime, held: HeldCluster, id: string, open: OpenSocket): void {
  held.busy.set(id, 'starting')
  const begin = async () => {
    const bootedAt = new Date(runtime.now()).toISOString()
    await updateMachine(runtime.home, held, id, (now) => ({ ...now, bootedAt, state: 'starting' }))
    const machine = held.machines.get(id)
    note(runtime, held, `${id} starts again at ${machine?.address} (${machine?.restart})`)
    await boot(runtime, held, id, open)
  }
  inBackground(runtime, held, id, begin, async (error) => {
    const machine = held.machines.get(id)
    if (!machine) return
    const trouble = messageOf(error)
    await recordDeath(runtime, held, machine, 0, trouble)
    await updateMachine(runtime.home, held, id, (now) => ({ ...now, state: 'stopped', trouble }))
  })
}

async function boot(runtime: Runtime, held: HeldCluster, id: string, open: OpenSocket): Promise<void> {
  const machine = held.machines.get(id)
  // Records of earlier versions do not say what their machine was made from.
  const made = machine?.made ?? held.cluster.groups[machine?.group ?? '']
  if (!machine || !made?.assets) {
    throw new HoldfastError('assets-missing', `Machine ${id} has no record of its assets`, {
      remedy: `Delete it; its group creates a new one.`,
    })
  }
  await makePrivateFolder(localPaths(runtime.home).machineSocketDir(held.name, id))
  await open(held, id)
  await shareImages(runtime, held, machine)
  const started = await runtime.actions.startMachine(
    runtime.home,
    machine,
    identityOf(held, machine, made.userData),
    // An upgrade of Holdfast may have moved its Node.
    existsSync(made.assets.nodeBinary) ? made.assets : { ...made.assets, nodeBinary: process.execPath },
  )
  await updateMachine(runtime.home, held, id, ({ restart: _done, trouble: _gone, ...now }) => ({
    ...now,
    state: 'running',
    process: started,
  }))
}

/** Stops a machine that will start again. Its record already says so. */
export function stopForRestart(runtime: Runtime, held: HeldCluster, id: string): void {
  held.busy.set(id, 'stopping')
  inBackground(runtime, held, id, async () => {
    const machine = held.machines.get(id)
    if (!machine) return
    await runtime.actions.killMachine(runtime.home, machine)
    await updateMachine(runtime.home, held, id, ({ process: _stopped, ...now }) => ({
      ...now,
      state: 'stopped',
    }))
  })
}

/** Removes a machine for good. `died`: no one asked for it, so it counts towards the group's back-off. */
export function terminate(
  runtime: Runtime,
  held: HeldCluster,
  id: string,
  reason: string,
  died: boolean,
): void {
  const machine = held.machines.get(id)
  if (!machine) return
  held.busy.set(id, 'stopping')
  note(runtime, held, `${id} goes (${reason})`)
  inBackground(runtime, held, id, async () => {
    if (!died && !machine.doomed)
      await updateMachine(runtime.home, held, id, (now) => ({ ...now, doomed: reason }))
    // This stop is planned, so no requests should be on their way to the machine.
    if (!died) await removeTarget(runtime, held, id)
    await runtime.actions.killMachine(runtime.home, machine)
    // Without a process, it never started because the daemon itself was killed. That is not a sign of trouble.
    if (died && machine.process) {
      await recordDeath(runtime, held, machine, runtime.now() - Date.parse(machine.bootedAt))
    }
    await clearAway(runtime, held, id)
  })
}

/** Its processes have ended, so its successor may start while the disk is being removed. */
async function clearAway(runtime: Runtime, held: HeldCluster, id: string): Promise<void> {
  const { home, actions } = runtime
  const machine = held.machines.get(id)
  if (!machine) return
  await held.sockets.get(id)?.close()
  held.sockets.delete(id)
  held.busy.set(id, 'removing')
  runtime.wake()
  await actions.removeMachine(home, machine)
  await rm(localPaths(home).machine(held.name, id), { recursive: true, force: true })
  held.machines.delete(id)
}

/** Never fails, because the machine still has to be removed. */
async function recordDeath(
  runtime: Runtime,
  held: HeldCluster,
  machine: LocalMachine,
  livedMs: number,
  reason?: string,
): Promise<void> {
  const death = {
    machine: machine.id,
    at: new Date(runtime.now()).toISOString(),
    livedMs,
    ...(reason ? { reason } : {}),
  }
  // In memory first: the group waits even if the death cannot be written, for example because the disk is full.
  await held.writes(async () => {
    const { cluster } = held
    const group = cluster.groups[machine.group]
    if (!group) return
    const deaths = withDeath(group.deaths, death)
    held.cluster = { ...cluster, groups: { ...cluster.groups, [group.name]: { ...group, deaths } } }
  })
  try {
    await updateCluster(runtime.home, held, (cluster) => cluster)
  } catch (error) {
    warn(runtime, held, `the death of ${machine.id} could not be recorded: ${messageOf(error)}`)
  }
}

function inBackground(
  runtime: Runtime,
  held: HeldCluster,
  id: string,
  action: () => Promise<void>,
  afterFailure: (error: unknown) => Promise<void> = async () => {},
): void {
  const fail = (error: unknown) => {
    held.notBefore.set(id, runtime.monotonicNow() + retryMs)
    warn(runtime, held, `${id}: ${messageOf(error)}`)
  }
  const run = async () => {
    try {
      await action()
      held.notBefore.delete(id)
    } catch (error) {
      fail(error)
      await afterFailure(error)
    }
  }
  run()
    .catch(fail)
    .finally(() => {
      held.busy.delete(id)
      if (!held.machines.has(id)) held.notBefore.delete(id)
      runtime.wake()
    })
}

function identityOf(held: HeldCluster, machine: LocalMachine, userData: UserData): Identity {
  const endpoint = held.cluster.endpoint
  if (!endpoint) {
    throw new HoldfastError(
      'endpoint-missing',
      `${held.name} has no endpoint yet, so ${machine.id} cannot start`,
      { remedy: 'Create the endpoint before the groups.' },
    )
  }
  // A legacy agent ignores the settings.
  const { settings = { nodeLabels: {}, taints: [] } } = userData
  return {
    ...userData,
    settings,
    machineId: machine.id,
    zone: machine.zone,
    address: machine.address,
    endpoint,
  }
}

/** Unique in the whole home, because it is part of interface names. */
function freeSuffix(runtime: Runtime): string {
  const taken = new Set(
    [...runtime.clusters.values()].flatMap((held) => [...held.machines.keys()].map((id) => id.slice(-5))),
  )
  for (;;) {
    const suffix = runtime.randomSuffix()
    if (!taken.has(suffix)) return suffix
  }
}

/** Removes the cluster's folder once nothing of it is left. Possible data is only removed by a deletion. */
export async function forgetIfEmpty(
  runtime: Runtime,
  held: HeldCluster,
  options: { deletes: boolean },
): Promise<boolean> {
  const { cluster, machines } = held
  if (cluster.network || cluster.endpoint || machines.size > 0) return false
  if (Object.keys(cluster.groups).length > 0 || (await presentVolumes(runtime, held)).length > 0) return false
  const { home, actions } = runtime
  if ((await storedClaims(home, held.name)).length > 0) return false
  if (!options.deletes && (await actions.sweepVolumes(home, held.name, new Set())).length > 0) return false
  await held.writes(async () => {
    reportForeign(runtime, held, await removeClusterFolder(runtime.home, held.name))
    runtime.clusters.delete(held.name)
  })
  return true
}

/** Reports folders among the machines that belong to someone else. */
export function reportForeign(runtime: Runtime, held: HeldCluster, paths: readonly string[]): void {
  for (const path of paths) {
    warn(runtime, held, `${path} is not a machine's folder; it is left alone`)
  }
}
