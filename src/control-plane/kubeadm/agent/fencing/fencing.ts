import type { Gate } from '../../../../agent/actions/gate.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { ownApi } from '../../../../agent/node/own-api.ts'
import { sha256Of } from '../../../../base/digest.ts'
import { hasCode, messageOf } from '../../../../base/errors.ts'
import { localHost } from '../../../../base/exec/local.ts'
import { mapLimit } from '../../../../base/pool.ts'
import { readIfThere } from '../../../../base/system/files.ts'
import { confirmBmcs } from '../../../../core/healing/bmc.ts'
import type { HealingNote, Leadership } from '../../../../core/healing/leadership.ts'
import { decidePower, mayBeOff, type PowerDecision } from '../../../../core/healing/power.ts'
import {
  advanceWatch,
  type PowerHost,
  type PowerRecord,
  type PowerWatch,
} from '../../../../core/healing/power-watch.ts'
import type { KubeApi } from '../../../../kube/api/api.ts'
import type { EtcdClient } from '../../../../kube/etcd/client.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { healingOf } from '../../../../spec/healing.ts'
import { controlsFormat, type PowerControl } from '../../fencing/controls.ts'
import { hasWorkloads, kubeletAnswers, listPowerNodes, setOutOfService } from '../../fencing/nodes.ts'
import { powerKey, powerRecordFormat } from '../../fencing/record.ts'
import { powerFile } from '../../host/paths.ts'
import { type AgentSettings, clusterIn } from '../../host/settings.ts'
import { lastingNotes } from '../healing/lasting-notes.ts'
import { type FenceCalls, type FenceDependencies, fenceCalls } from './fence-calls.ts'

/** The fencing settings that an operator's command stored on this host, keyed by target host. */
export async function ownControls(): Promise<ReadonlyMap<string, PowerControl>> {
  const text = await readIfThere(powerFile)
  return new Map(text === undefined ? [] : Object.entries(controlsFormat.parse(text, powerFile).hosts))
}

/** What the keeper needs besides etcd. */
export interface PowerDependencies extends FenceDependencies {
  api(): Promise<KubeApi>
  controls(): Promise<ReadonlyMap<string, PowerControl>>
  kubeletAnswers: typeof kubeletAnswers
  permits: Gate['permits']
}

export const ownDependencies = (gate: Gate): PowerDependencies => ({
  host: localHost(),
  api: ownApi(inKubernetes('admin.conf')),
  controls: ownControls,
  kubeletAnswers,
  permits: gate.permits,
  recordEvent,
  nowMs: () => performance.now(),
})

/**
 * Power-cycles hung hosts and releases their pods while the local member is the leader. Fence agents run in the
 * background, so every decision has a fresh observation, and a hung BMC does not delay other hosts.
 * @returns one round, which must not overlap the next
 */
export function powerKeeper(
  settings: AgentSettings,
  etcd: Pick<EtcdClient, 'get' | 'putIfRevision'>,
  dependencies: PowerDependencies,
): (leadership: Leadership | undefined) => Promise<HealingNote[]> {
  const healing = healingOf(clusterIn(settings).spec)
  const calls = fenceCalls(dependencies)
  const announce = lastingNotes(dependencies)
  const refusals = new Map<string, number>()
  /** Most clusters have no fencing, so etcd is queried only once. */
  let isUnused = false
  let last: { watch: PowerWatch; atMs: number; revision: number } | undefined
  /** What a full etcd has rejected. A power cycle continues from it, so that no host stays off. */
  let unsaved: { value: string; modRevision: number } | undefined

  return async (leadership) => {
    if (!leadership || !healing?.isEnabled)
      return dependencies.permits('fence-host', undefined).then(() => [])
    const controls = await dependencies.controls()
    if (controls.size === 0 && isUnused) return []
    const found = await etcd.get(powerKey)
    if (unsaved?.modRevision !== (found?.modRevision ?? 0)) unsaved = undefined
    const stored = unsaved ?? found
    const {
      writer,
      hosts: entries = {},
      confirmed: boots = {},
    } = stored ? powerRecordFormat.parse(stored.value, powerKey) : {}
    const [record, revision] = [new Map(Object.entries(entries)), stored?.modRevision ?? 0]
    isUnused = controls.size + record.size === 0
    if (isUnused) return []
    const hasOtherWriter = revision !== last?.revision && writer !== settings.node
    if (hasOtherWriter) calls.discardReadings()
    const hosts = (await observeHosts(dependencies, controls, record, calls)).map((host) => ({
      ...host,
      refusals: refusals.get(host.name) ?? 0,
    }))
    const [observation, atMs] = [{ leadership, hosts, record }, dependencies.nowMs()]
    const watch = advanceWatch(last?.watch, observation, atMs - (last?.atMs ?? atMs), hasOtherWriter)
    last = { watch, atMs, revision }
    const known = new Map(Object.entries(boots))
    const confirmed = confirmBmcs(known, hosts)
    const decide = (hold: string | undefined): PowerDecision =>
      decidePower({ ...observation, ...watch, ...healing, confirmed, leadership: { ...leadership, hold } })
    const decision = decide(leadership.hold)
    const starting = decision.steps
      .filter(
        (step) => step.do === 'switch-off' || (step.do === 'release' && !mayBeOff(record.get(step.host))),
      )
      .map(({ host }) => `${host} is unreachable`)
    const mayStart = await dependencies.permits('fence-host', starting.join(', ') || undefined)
    const {
      record: next,
      steps,
      notes,
    } = mayStart || starting.length === 0 ? decision : decide('this is a dry run')
    announce(notes.filter(({ needsOperator }) => needsOperator))
    // Leadership is not a lock. If two agents decide concurrently, only one can store its record.
    const text =
      (next || unsaved || confirmed !== known) &&
      powerRecordFormat.write({
        writer: settings.node,
        hosts: Object.fromEntries(next ?? record),
        confirmed: Object.fromEntries(confirmed),
      })
    const store = (value: string): Promise<boolean> =>
      etcd.putIfRevision(powerKey, value, revision).catch((error: unknown) => {
        if (!hasCode(error, 'etcd-no-space')) throw error
        if (!mayStart) unsaved = { value, modRevision: revision }
        return !mayStart
      })
    if (text && !(await store(text))) return notes
    // Start the calls first, so that they finish before the next leader stops waiting for them.
    for (const { do: action, host } of steps) {
      const [control, { boot = '' } = {}] = [controls.get(host), hosts.find(({ name }) => name === host)]
      if (control && action !== 'release' && action !== 'restore') calls.start(host, boot, control, action)
    }
    const taints = steps.filter(({ do: action }) => action === 'release' || action === 'restore')
    const failures = await mapLimit(taints, requestsAtOnce, (step) =>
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
  calls: FenceCalls,
): Promise<Omit<PowerHost, 'refusals'>[]> {
  const api = await dependencies.api()
  const nodes = await listPowerNodes(api)
  const releasing = nodes.filter(
    ({ name, taint }) => taint !== 'none' && record.get(name)?.phase === 'stopping',
  )
  const occupied = await mapLimit(releasing, requestsAtOnce, async (node) =>
    (await hasWorkloads(api, node)) ? node : undefined,
  )
  const present = await Promise.all(
    nodes.map(async (node) => {
      const control = controls.get(node.name)
      const boot = `${node.bootId} ${control ? digestOf(control) : ''}`
      const { isCalling, reading } = calls.of(node.name, boot)
      const isDoubted = control !== undefined && (node.node === 'silent' || reading?.state === 'off')
      const answers = isDoubted && (await dependencies.kubeletAnswers(node))
      return {
        ...node,
        boot,
        isCalling,
        reading,
        answers,
        hasControl: !!control,
        hasWorkloads: occupied.includes(node),
      }
    }),
  )
  const missing = [...record.keys()].filter((name) => !nodes.some((node) => node.name === name))
  const nothing = {
    node: 'missing',
    boot: '',
    taint: 'none',
    isCordoned: false,
    answers: false,
    hasWorkloads: false,
  } as const
  return [
    ...present,
    ...missing.map((name) => ({ ...nothing, ...calls.of(name, ''), name, hasControl: controls.has(name) })),
  ]
}

/** Omits the password, which can change while the BMC stays the same. */
const digestOf = ({ agent, options }: PowerControl): string =>
  sha256Of(JSON.stringify([agent, options])).slice(0, 12)

/** @returns a note on failure, for example because of a webhook. The next round retries. */
export async function changeTaint(
  { api, recordEvent }: PowerDependencies,
  host: string,
  isOut: boolean,
): Promise<HealingNote[]> {
  try {
    if (!(await setOutOfService(await api(), host, isOut))) return []
    if (isOut) recordEvent('NodeReleased', `${host} is off, so its pods and volumes are released`, host)
    else recordEvent('NodeRestored', `${host} is back in service`, host)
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
