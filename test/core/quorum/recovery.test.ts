import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import {
  type Copy,
  decideRecovery,
  findNewerCopy,
  nameOf,
  type Recovery,
  type RemainingEtcd,
  rankCopies,
} from '../../../src/core/quorum/recovery.ts'

/*
 * testdata/recovery.txt. A case is
 *
 *   = TITLE
 *   voters N answering N [quorum]
 *   genesis GENERATION [forming]                       := genesis 1
 *   member|set-aside|backup WHERE GENERATION/ATTEMPT TERM/INDEX [foreign | MINUTE_OF_ITS_LAST_WRITE]
 *   founders N                                         := the copies above began with one member
 *   stopped WHERE                                      := every member was started again
 *   chosen WHERE                                       := the operator leaves it to Holdfast
 *   -> DO [from WHERE][, generation N]: REASON
 */
const file = join(import.meta.dirname, 'testdata', 'recovery.txt')
const cases = readFileSync(file, 'utf8').split(/^= /m).slice(1).map(parseCase)

test.each(cases)('$title', ({ left, chosen, expected }) => {
  expect(inWords(decideRecovery(left, chosen), left)).toBe(expected)
  // The order in which machines answer does not matter.
  expect(inWords(decideRecovery({ ...left, copies: left.copies.toReversed() }, chosen), left)).toBe(expected)
})

function inWords(recovery: Recovery<Copy>, { copies }: RemainingEtcd<Copy>): string {
  const from = 'from' in recovery ? ` from ${nameOf(rankCopies(copies), recovery.from)}` : ''
  const generation = 'generation' in recovery ? `, generation ${recovery.generation}` : ''
  return `-> ${recovery.do}${from}${generation}: ${recovery.reason}`
}

function parseCase(text: string) {
  const [title = '', ...lines] = text.trim().split('\n')
  const copies: Copy[] = []
  const left: RemainingEtcd<Copy> = {
    etcd: 'main',
    genesis: { generation: 1, phase: 'formed' },
    voters: 0,
    answering: 0,
    quorum: false,
    copies,
  }
  let chosen: string | undefined
  for (const line of lines.slice(0, -1)) {
    const [fact = '', one = '', two = '', three = '', four] = line.split(' ')
    if (fact === 'voters') {
      Object.assign(left, { voters: Number(one), answering: Number(three), quorum: four === 'quorum' })
    } else if (fact === 'genesis')
      left.genesis = { generation: Number(one), phase: two === 'forming' ? two : 'formed' }
    else if (fact === 'chosen') chosen = one
    else if (fact === 'founders') for (const copy of copies) copy.founders = Number(one)
    else if (fact === 'stopped') left.stopped = [one]
    else {
      const [generation = 0, attempt = 0] = two.split('/').map(Number)
      const [term = 0, index = 0] = three.split('/').map(Number)
      copies.push({
        kind: fact as Copy['kind'],
        where: one,
        generation,
        attempt,
        term,
        index,
        isForeign: four === 'foreign',
        writtenMs: 60_000 * Number(four) || undefined,
      })
    }
  }
  return { title, left, chosen, expected: lines.at(-1) ?? '' }
}

describe('while a recovery runs', () => {
  const copy = (where, term, index, kind = 'member') => ({
    kind,
    where,
    generation: 1,
    attempt: 1,
    term,
    index,
  })
  const [a, b, backup] = [copy('a', 2, 100), copy('b', 2, 90), copy('main-1', 3, 500, 'backup')]

  test.each([
    ['nothing changes', [], [a, b], undefined],
    ['a member is moved aside', [], [{ ...a, kind: 'set-aside' }, b], undefined],
    ['a follower catches up', [], [a, copy('b', 2, 100)], undefined],
    ['the source had the new writes when it was copied', [copy('a', 3, 120)], [copy('b', 3, 120)], undefined],
    ['the others elect a leader', [], [a, copy('b', 3, 91)], 'b'],
    ['a frozen leader continues, although the backup is newer', [], [a, copy('b', 2, 101)], 'b'],
    ['the source continues after it was copied', [copy('a', 3, 120)], [copy('a', 3, 121), b], 'a'],
  ])('%s', (_, copied, now, newer) => {
    expect(findNewerCopy([backup, a, b, ...copied], now)?.where).toBe(newer)
  })
})
