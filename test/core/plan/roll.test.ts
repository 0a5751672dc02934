import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { Machine } from '../../../src/core/inventory.ts'
import type { Health, MachineHealth } from '../../../src/core/plan/health.ts'
import {
  afterObservation,
  afterSteps,
  beginRoll,
  mayHeal,
  obstacles,
  unproven,
} from '../../../src/core/plan/roll.ts'
import type { NodeStep } from '../../../src/core/steps.ts'

const text = readFileSync(join(import.meta.dirname, 'roll.cases.txt'), 'utf8')
const cases = text
  .split(/^= /m)
  .slice(1)
  .map((block) => block.trim().split('\n'))

const isWorker = (id: string): boolean => /^[vw]/.test(id)
const placeOf = (id: string) =>
  isWorker(id)
    ? ({ group: 'nodes', role: 'node' } as const)
    : ({ group: `master-${id[0]}`, role: 'master' } as const)
const stepFor = (machine: string): NodeStep => ({
  ...{ where: machine, reason: '', action: 'replace-machine', machine },
  ...placeOf(machine),
})

/** The words after these on all lines that begin with them. */
const after = (lines: readonly string[], start: string): string[] =>
  lines.flatMap((line) => (line.startsWith(`${start} `) ? line.slice(start.length + 1).split(' ') : []))

function healthOf(
  ids: readonly string[],
  voters: number,
  faults: readonly string[],
  ended: string[],
): Health {
  const has = (problem: string, id: string) => after(faults, problem).includes(id)
  const machines = ids.map((id): MachineHealth => {
    const own = { id, ...placeOf(id) }
    if (has('silent', id)) return { ...own, problem: 'silent', isDown: true }
    if (has('crashes', id)) return { ...own, problem: `${id}: fails`, crash: 'wrong flag' }
    if (has('stopped', id)) return { ...own, problem: 'stopped', isStopped: true }
    if (has('unready', id))
      return { ...own, problem: `${id} is not Ready`, ...(isWorker(id) ? { isDown: true } : {}) }
    return has('faulty', id) ? { ...own, problem: `${id}: fails` } : own
  })
  const working = ids.filter((id) => !isWorker(id) && !has('silent', id))
  const events = { voters: working.length > 0 ? voters : 0, working }
  return {
    machines,
    shortGroups: ended.map((id) => placeOf(id).group),
    etcd: { main: { ...events, ...(faults.includes('alarm') ? { alarm: 'NOSPACE' } : {}) }, events },
    ...(faults.includes('no-api') ? { apiError: 'timed out' } : {}),
    failing: after(faults, 'check').map((name) => ({ name, title: name, reason: `${name} fails` })),
  }
}

test.each(cases.map(([title = '', ...lines]) => ({ title, lines })))('$title', ({ lines }) => {
  const words = (start: string) => after(lines, start)
  const faults = (when: string) =>
    lines.flatMap((line) => new RegExp(`^(?:${when}|always) (.*)`).exec(line)?.[1] ?? [])
  const masters = words('masters').length > 0 ? words('masters') : ['a', 'b', 'c']
  const ids = [...masters, 'v', 'w']
  const machines = ids.map((id) => {
    const userData = { kubernetesVersion: words('upgraded').includes(id) ? '1.37.3' : '1.36.3' }
    return { id, ...placeOf(id), userData } as Machine
  })
  const steps = [...words('plan'), ...words('outdated')].map(stepFor)
  const options = {
    outdated: words('outdated'),
    cloudOnly: lines.includes('cloudonly'),
    isTrial: lines.includes('trial'),
  }
  const begun = beginRoll(steps, { machines }, healthOf(ids, masters.length, faults('before'), []), options)
  const present = ids.flatMap((id) =>
    words('ended').includes(id) ? [] : [words('replaced').includes(id) ? `${id}2` : id],
  )
  const now = healthOf(present, masters.length, faults('now'), words('ended'))
  const roll = afterObservation(afterSteps(begun, words('replaced').map(stepFor)), now)
  const [next = ''] = words('next')

  const found = obstacles(roll, now, next === 'end' ? next : [stepFor(next)])

  if (next === 'end') expect(found.length === 0 && mayHeal(roll, now)).toBe(lines.includes('may heal'))
  const expected = lines.flatMap((line) => /^-> (?!go$)(.*)/.exec(line)?.[1] ?? [])
  expect(found.map(({ reason, isFinal }) => (isFinal ? `final: ${reason}` : reason))).toEqual(
    expected.map((part) => expect.stringContaining(part)),
  )
})

test('new machines have to start a pod, also those of an earlier run, unless that cannot be tried', () => {
  const machines = ['a1', 'w1', 'w2', 'w3'].map((id) => ({ id, ...placeOf(id) }) as Machine)
  const ids = ['a1', 'w1', 'w2', 'w3', 'w4']
  const begin = (faults: string[], cloudOnly = false) =>
    beginRoll([stepFor('w1'), stepFor('w2')], { machines }, healthOf(ids, 1, faults, []), {
      outdated: ['w1', 'w2'],
      cloudOnly,
    })
  const asked = (roll, faults: string[] = []) => unproven(roll, healthOf(ids, 1, faults, []), [stepFor('w1')])

  expect(asked(begin([]))).toEqual(['w3', 'w4'])
  expect(asked(begin([]), ['unready w4'])).toEqual(['w3'])
  expect(asked(begin([]), ['alarm'])).toEqual([])
  expect(asked(begin([], true))).toEqual([])
  expect(asked(begin(['unready w1']))).toEqual([])
})
