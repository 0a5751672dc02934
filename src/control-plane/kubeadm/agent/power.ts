import { recordEvent } from '../../../agent/events/record.ts'
import { ownApi } from '../../../agent/node/own-api.ts'
import { inBatches } from '../../../base/batches.ts'
import { messageOf } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { localHost } from '../../../base/exec/local.ts'
import { type Format, jsonFormat } from '../../../base/format.ts'
import { mapOf, number, object, oneOf, string } from '../../../base/shape.ts'
import { readIfThere } from '../../../base/system/files.ts'
import type { HealingNote, Leadership } from '../../../core/healing/leadership.ts'
import { decidePower, type PowerAction } from '../../../core/healing/power.ts'
import {
  advanceWatch,
  type PowerEntry,
  type PowerHost,
  type PowerRecord,
  type PowerState,
  type PowerWatch,
  powerPhases,
} from '../../../core/healing/power-watch.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { EtcdClient } from '../../../kube/etcd/client.ts'
import { healingOf } from '../../../spec/healing.ts'
import { inKubernetes, powerFile } from '../paths.ts'
import { controlsFormat, type PowerControl } from '../power/controls.ts'
import { powerState, switchPower } from '../power/fence-agent.ts'
import { hasWorkloads, kubeletAnswers, listPowerNodes, setOutOfService } from '../power/nodes.ts'
import { type AgentSettings, clusterIn } from '../settings.ts'

const recordKey = '/holdfast/power'

interface StoredRecord {
  /** The host whose agent wrote it. */
  writer: string
  hosts: Record<string, PowerEntry>
}

export const powerRecordFormat: Format<StoredRecord> = jsonFormat(
  object<StoredRecord>({
    writer: string,
    hosts: mapOf(object<PowerEntry>({ phase: oneOf(...powerPhases), restarts: number })),
  }),
)

/** The controls that an operator's command gave this host, by the name of the host that they switch. */
export async function ownControls(): Promise<ReadonlyMap<string, PowerControl>> {
  const text = await readIfThere(powerFile)
  return new Map(text === undefined ? [] : Object.entries(controlsFormat.parse(text, powerFile).hosts))
}

/** What the keeper needs besides etcd. */
interface PowerDependencies {
  host: Host
  api(): Promise<KubeApi>
  controls(): Promise<ReadonlyMap<string, PowerControl>>
  kubeletAnswers: typeof kubeletAnswers
  recordEvent: typeof recordEvent
  nowMs(): number
}

const ownDependencies = (): PowerDependencies => ({
  host: localHost(),
  api: ownApi(inKubernetes('admin.conf')),
  controls: ownControls,
  kubeletAnswers,
  recordEvent,
  nowMs: () => performance.now(),
})

/**
 * Switches hung hosts off and on, and releases their pods, while this host's member leads. Calls of fence agents continue
 * between rounds, so every decision has a fresh observation, and a controller that hangs delays no other host.
 * @returns one round, which must not overlap the next
 */
export function powerKeeper(
  settings: AgentSettings,
  etcd: Pick<EtcdClient, 'get' | 'putIfRevision'>,
  dependencies = ownDependencies(),
): (leadership: Leadership | undefined) => Promise<HealingNote[]> {
  const healing = healingOf(clusterIn(settings).spec)
  const calls = fenceCalls(dependencies)
  const refusals = new Map<string, number>()
  /** Most clusters have no power control, and need not ask etcd about it again. */
  let isUnused = false
  let last: { watch: PowerWatch; atMs: number; revision: number } | undefined

  return async (leadership) => {
    if (!leadership || !healing?.isEnabled) return []
    const controls = await dependencies.controls()
    if (controls.size === 0 && isUnused) return []
    const stored = await etcd.get(recordKey)
    const { writer, hosts: entries = {} } = stored ? powerRecordFormat.parse(stored.value, recordKey) : {}
    const [record, revision] = [new Map(Object.entries(entries)), stored?.modRevision ?? 0]
    isUnused = controls.size + record.size === 0
    if (isUnused) return []
    const hasOtherWriter = revision !== last?.revision && writer !== settings.node
    if (hasOtherWriter) calls.discardReadings()
    const hosts = (await observeHosts(dependencies, controls, record)).map((host) => ({
      ...host,
      refusals: refusals.get(host.name) ?? 0,
      ...calls.of(host.name),
    }))
    const [observation, atMs] = [{ leadership, hosts, record }, dependencies.nowMs()]
    const watch = advanceWatch(last?.watch, observation, atMs - (last?.atMs ?? atMs), hasOtherWriter)
    last = { watch, atMs, revision }
    const { record: next, steps, notes } = decidePower({ ...observation, ...watch, ...healing })
    // Leadership is no lock. Of two agents that decide at once, only one can store its record.
    const text = next && powerRecordFormat.write({ writer: settings.node, hosts: Object.fromEntries(next) })
    if (text && !(await etcd.putIfRevision(recordKey, text, revision))) return notes
    // The calls start first, so that they have ended when the next leader stops waiting for them.
    for (const { do: action, host } of steps) {
      const control = controls.get(host)
      if (control && action !== 'release' && action !== 'restore') calls.start(host, control, action)
    }
    const taints = steps.filter(({ do: action }) => action === 'release' || action === 'restore')
    const failures = await inBatches(taints, requestsAtOnce, (step) =>
      changeTaint(dependencies, step.host, step.do === 'release'),
    )
    for (const { do: action, host } of steps) {
      const isRefused = action === 'release' && failures.flat().some((note) => note.host === host)
      if (action !== 'ask') refusals.set(host, isRefused ? (refusals.get(host) ?? 0) + 1 : 0)
    }
    return [...notes, ...failures.flat()]
  }
}

const requestsAtOnce = 4

async function observeHosts(
  dependencies: PowerDependencies,
  controls: ReadonlyMap<string, PowerControl>,
  record: PowerRecord,
): Promise<Omit<PowerHost, 'refusals' | 'isCalling' | 'reading'>[]> {
  const api = await dependencies.api()
  const nodes = await listPowerNodes(api)
  const releasing = nodes.filter(
    ({ name, taint }) => taint !== 'none' && record.get(name)?.phase === 'stopping',
  )
  const occupied = await inBatches(releasing, requestsAtOnce, async (node) =>
    (await hasWorkloads(api, node)) ? node : undefined,
  )
  const present = await Promise.all(
    nodes.map(async (node) => ({
      ...node,
      hasControl: controls.has(node.name),
      answers: node.node === 'silent' && controls.has(node.name) && (await dependencies.kubeletAnswers(node)),
      hasWorkloads: occupied.includes(node),
    })),
  )
  const missing = [...record.keys()].filter((name) => !nodes.some((node) => node.name === name))
  const nothing = {
    node: 'missing',
    taint: 'none',
    isCordoned: false,
    answers: false,
    hasWorkloads: false,
  } as const
  return [...present, ...missing.map((name) => ({ ...nothing, name, hasControl: controls.has(name) }))]
}

/** @returns a note if it fails, for example because of a webhook. The next round tries again. */
async function changeTaint(
  { api, recordEvent }: PowerDependencies,
  host: string,
  isOut: boolean,
): Promise<HealingNote[]> {
  try {
    if (!(await setOutOfService(await api(), host, isOut))) return []
    if (isOut) recordEvent('NodeReleased', `${host} is off, so its pods and volumes are released`, host)
    else recordEvent('NodeRestored', `${host} is back, and in service again`, host)
    return []
  } catch (error) {
    return [
      {
        host,
        text: `its out-of-service taint could not be ${isOut ? 'added' : 'removed'}: ${messageOf(error)}`,
      },
    ]
  }
}

/** Runs at most one call for each host, and keeps the answers. */
function fenceCalls({ host, nowMs, recordEvent }: PowerDependencies) {
  const running = new Set<string>()
  let readings = new Map<string, PowerState & { atMs: number }>()

  async function call(
    name: string,
    control: PowerControl,
    action: PowerAction,
  ): Promise<PowerState | undefined> {
    if (action === 'ask') return powerState(host, control)
    const to = action === 'switch-off' ? 'off' : 'on'
    try {
      await switchPower(host, control, to)
      recordEvent(to === 'off' ? 'HostSwitchedOff' : 'HostSwitchedOn', `switched ${name} ${to}`, name)
      return undefined
    } catch (error) {
      return { state: 'unknown', reason: `it could not be switched ${to}; ${messageOf(error)}` }
    }
  }

  return {
    of(name: string): Pick<PowerHost, 'isCalling' | 'reading'> {
      const reading = readings.get(name)
      return {
        isCalling: running.has(name),
        reading: reading && { ...reading, ageMs: nowMs() - reading.atMs },
      }
    },
    start(name: string, control: PowerControl, action: PowerAction): void {
      const own = readings
      running.add(name)
      void call(name, control, action).then((answer) => {
        if (answer?.state === 'unknown') recordEvent('PowerControlFailed', `${name}: ${answer.reason}`, name)
        if (answer) own.set(name, { ...answer, atMs: nowMs() })
        else own.delete(name)
        running.delete(name)
      })
    },
    /** Also those of running calls, because another agent may have switched since they began. */
    discardReadings(): void {
      readings = new Map()
    },
  }
}
