import { expect, test } from 'vitest'
import type { Volume } from '../../../src/core/inventory.ts'
import { planApply } from '../../../src/core/plan/create.ts'
import { volumeProblems } from '../../../src/core/plan/recorded-volumes.ts'
import type { MemberRecord, SeatRecord } from '../../../src/core/quorum/records.ts'
import { declarationFromFlags } from '../../../src/spec/flags.ts'
import { ETCD_NAMES } from '../../../src/spec/types.ts'
import { afterSteps, nothing } from './simulated-cloud.ts'

const { declaration } = declarationFromFlags({ name: 'x', masters: 3, workers: 1 })
if (!declaration) throw new Error('these flags must be right')
const agentSha256 = 'ab'.repeat(32)
const there = afterSteps(nothing(), planApply(declaration, nothing(), { agentSha256, seats: [] }))

const recorded = (state: MemberRecord['state']): SeatRecord[] =>
  ['a', 'b', 'c'].map((seat) => {
    const [main, events] = ETCD_NAMES.map((etcd) => {
      const volume = there.volumes.find((one) => one.seat === seat && one.etcd === etcd)
      return { state, epoch: 1, ...(volume ? { volumeId: volume.id } : {}) }
    })
    if (!main || !events) throw new Error('there are two members')
    return { seat, members: { main, events } } as SeatRecord
  })

const created = (volumes: Volume[], seats: SeatRecord[]): string[] =>
  planApply(declaration, { ...there, volumes }, { agentSha256, seats }).map(({ action }) => action)

const judged = (volumes: Volume[]): string[] =>
  volumeProblems(recorded('voter'), volumes).map(({ severity, message }) => `${severity}: ${message}`)

test('no plan creates a volume for a seat whose record names one, and says so', () => {
  const listed = there.volumes.filter(({ seat }) => seat !== 'b')

  expect(created(listed, recorded('voter'))).toEqual([])
  expect(judged(listed)).toEqual([expect.stringMatching(/^warning: v2 and v3 /)])
})

test('a list without any of the volumes refuses the plan', () => {
  expect(created([], recorded('voter'))).toEqual([])
  expect(judged([])).toEqual([expect.stringMatching(/^error: .*v0.*v5/)])
})

test('a volume that never held a member is created again', () => {
  const volumes = there.volumes.slice(1)

  expect(created(volumes, recorded('founding'))).toEqual(['create-volume'])
  expect(volumeProblems(recorded('founding'), volumes)).toEqual([])
})

test('a volume that came back after another one took its place is reported', () => {
  const spare: Volume = { id: 'old', seat: 'b', etcd: 'main', zone: 'b', sizeGib: 5 }

  expect(judged(there.volumes)).toEqual([])
  expect(judged([...there.volumes, spare])).toEqual([expect.stringMatching(/^warning: old .* v2$/)])
})
