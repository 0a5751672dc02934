import type { Loss } from '../../../src/core/plan/data-loss.ts'
import type { ComponentName } from '../../../src/core/quorum/components.ts'
import { advanceClocks, type Clocks, restartClocks } from '../../../src/core/repair/clocks.ts'
import { decideRepairs, type Situation, type Verdict } from '../../../src/core/repair/decide.ts'
import type { MachineObservation } from '../../../src/core/repair/health.ts'
import { noHistory, withoutSettled, withStep } from '../../../src/core/repair/history.ts'
import type { InstanceGroupSpec } from '../../../src/spec/types.ts'

type Group = Pick<InstanceGroupSpec['spec'], 'role' | 'size' | 'rawDisks' | 'repair'>

const lookMs = 5_000
const inMs = (text: string): number =>
  [...text.matchAll(/(\d+)([smh])/g)].reduce(
    (sum, [, count, unit]) => sum + Number(count) * (unit === 's' ? 1 : unit === 'm' ? 60 : 3600) * 1000,
    0,
  )
const inWords = (ms: number): string =>
  `${ms >= 60_000 ? `${Math.floor(ms / 60_000)}m` : ''}${ms % 60_000 || ms === 0 ? `${(ms % 60_000) / 1000}s` : ''}`

/** Plays the lines of one story, and returns them with the answers that the decision gives. See repairs.txt. */
export function play(lines: readonly string[]): string[] {
  const groups = new Map<string, Group>()
  const stopped = new Map<string, ComponentName[]>()
  const obstacles = new Map<string, string>()
  const silent = new Set<string>()
  const holds = new Map<string, Loss[] | undefined>()
  const outside: { apiTrouble?: string | undefined; operation?: string | undefined } = {}
  let machines: MachineObservation[] = []
  let clocks: Clocks = new Map()
  let history = noHistory
  let unapplied = 0
  let [self, bootMs, cloudRefuses] = ['a', 60_000, false]

  const add = (id: string, group: string, node: MachineObservation['node']): void => {
    const role = groups.get(group)?.role ?? 'node'
    machines.push({ id, group, role, zone: id, state: 'running', node, failing: [], hasRawDisks: false })
  }

  function etcd(name: 'main' | 'events'): Situation['etcd']['main'] {
    const voters = [...groups.values()].filter(({ role }) => role === 'master').length - unapplied
    const serves = ({ role, node, failing }: MachineObservation): boolean =>
      role === 'master' && node === 'ready' && !failing.includes(`etcd-${name}`)
    return { voters, serving: machines.filter(serves).map(({ id }) => id) }
  }

  function look(elapsedMs: number): Verdict[] {
    clocks = advanceClocks(clocks, machines, history, elapsedMs)
    history = withoutSettled(history, machines, (id) => clocks.get(id)?.healthyMs ?? 0)
    const facts = { groups, stopped, obstacles, silent, etcd: { main: etcd('main'), events: etcd('events') } }
    const known = machines.filter(({ id }) => !holds.has(id) || holds.get(id))
    const losses = new Map(known.map(({ id }) => [id, holds.get(id) ?? []]))
    const verdicts = decideRepairs({ ...facts, losses, ...outside, self, machines, clocks, history, bootMs })
    for (const { machine, do: what } of verdicts) {
      if (what === 'restart')
        history = withStep(history, machine, cloudRefuses ? 'restarting' : 'restarted', machines)
      if (what === 'replace') history = withStep(history, machine, 'replacing', machines)
      if (what === 'replace' && !cloudRefuses) machines = machines.filter((one) => one !== machine)
      if (what !== 'wait' && what !== 'queue') clocks = restartClocks(clocks, [machine.id])
    }
    clocks = advanceClocks(clocks, machines, history, 0)
    return verdicts
  }

  function pass(ms: number): string[] {
    const said: string[] = []
    let verdicts: Verdict[] = []
    for (let passedMs = 0; passedMs <= ms; passedMs += lookMs) {
      verdicts = look(passedMs === 0 ? 0 : lookMs)
      for (const verdict of verdicts)
        if (!('reason' in verdict) && verdict.do !== 'wait')
          said.push(`after ${inWords(passedMs)}: ${verdict.do} ${verdict.machine.id}`)
    }
    return [...said, ...verdicts.flatMap(describe)]
  }

  function change(machine: MachineObservation, what: string, rest: string): void {
    const names = rest.split(',') as ComponentName[]
    if (what === 'fails') machine.failing = names
    else if (what === 'stops') stopped.set(machine.id, names)
    else if (what === 'blocked') obstacles.set(machine.id, rest)
    else if (what === 'unblocked') obstacles.delete(machine.id)
    else if (what === 'silent') silent.add(machine.id)
    else if (what === 'raw-disks') machine.hasRawDisks = true
    else if (what === 'zone') machine.zone = rest
    else if (what === 'unread') holds.set(machine.id, undefined)
    else if (what === 'holds') holds.set(machine.id, JSON.parse(rest))
    else if (what === 'dies') machines = machines.filter((one) => one !== machine)
    else if (what === 'starting') machine.state = what
    else if (what === 'joining' || what === 'joined') machine.isJoining = what === 'joining'
    else if (what === 'ready') Object.assign(machine, { node: what, failing: [], state: 'running' })
    else if (what === 'missing' || what === 'not-ready' || what === 'lacks-network') machine.node = what
    else throw new Error(`unknown change: ${what}`)
  }

  function follow(line: string): string[] {
    const [first = '', second = '', ...words] = line.split(' ')
    const rest = words.join(' ')
    if (first === 'masters') {
      for (const id of second.split(',')) {
        groups.set(id, { role: 'master', size: 1 })
        add(id, id, 'ready')
      }
    } else if (first === 'workers') {
      const [ids, group] = [second.split(','), rest || 'nodes']
      groups.set(group, { role: 'node', size: ids.length })
      for (const id of ids) add(id, group, 'ready')
    } else if (first === 'unapplied') {
      groups.set(second, { role: 'master', size: 1 })
      unapplied += 1
    } else if (first === 'group') Object.assign(groups.get(second) ?? {}, JSON.parse(rest))
    else if (first === 'new') add(second, rest || 'nodes', 'missing')
    else if (first === 'boot') bootMs = inMs(second)
    else if (first === 'api') outside.apiTrouble = second === 'down' ? 'the API is not responding' : undefined
    else if (first === 'command') outside.operation = second === 'runs' ? 'a command runs' : undefined
    else if (first === 'cloud') cloudRefuses = second === 'refuses'
    else if (first === 'coordinator') [self, clocks] = [second, new Map()]
    else if (first === 'suspended') look(inMs(second))
    else if (first === 'pass') return pass(inMs(second))
    else {
      const named = machines.filter(({ id }) => first.split(',').includes(id))
      if (named.length === 0) throw new Error(`no such machine: ${line}`)
      for (const machine of named) change(machine, second, rest)
    }
    return []
  }

  return lines
    .filter((line) => !line.startsWith('->'))
    .flatMap((line) => [line, ...follow(line).map((answer) => `-> ${answer}`)])
}

function describe(verdict: Verdict): string[] {
  const { id } = verdict.machine
  if (verdict.do === 'wait') return [`${id}: ${verdict.next} in ${inWords(verdict.inMs)}`]
  return 'reason' in verdict ? [`${id}: ${verdict.do}: ${verdict.reason}`] : []
}
