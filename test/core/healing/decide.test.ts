import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { decideOwn } from '../../../src/core/healing/own.ts'
import { emptyRecord, type PoolMember } from '../../../src/core/healing/pool.ts'
import { playRestarts } from './restarts.ts'
import { play } from './story.ts'

/** Each file describes its format. */
const casesIn = (file: string) =>
  readFileSync(join(import.meta.dirname, 'testdata', file), 'utf8')
    .split(/^= /m)
    .slice(1)
    .map((text) => {
      const [title = '', ...lines] = text.trim().split('\n')
      return { title, lines }
    })

describe('masters and spares', () => {
  test.each(casesIn('swaps.txt'))('$title', ({ lines }) => {
    expect(play(lines)).toEqual(lines)
  })
})

describe('kubelet', () => {
  test.each(casesIn('restarts.txt'))('$title', ({ lines }) => {
    expect(playRestarts(lines)).toEqual(lines)
  })
})

function ownStep(line: string): string {
  const [situation = ''] = line.split(' -> ')
  const [state, ...facts] = situation.split(/:? /)
  const has = (fact: string): boolean => facts.includes(fact)
  const own = {
    name: 'a',
    hasManifests: has('manifests'),
    hasSpareManifests: has('spare-manifests'),
    serves: has('serves'),
    unfit: has('unfit') ? 'its disk is not mounted' : undefined,
    pause: has('paused') ? 'kubeadm is running' : undefined,
  }
  const member = state === 'none' ? undefined : ({ id: '1', state, serves: own.serves } as PoolMember)
  const hosts = [{ name: state === 'unlisted' ? 'b' : 'a', member, isReporting: true }]
  const step = decideOwn(own, { hosts, record: emptyRecord, doubt: has('doubt') ? 'outdated' : undefined })
  return `${situation} -> ${step ?? 'nothing'}`
}

describe("a host's own step", () => {
  test.each(casesIn('own.txt'))('$title', ({ lines }) => {
    expect(lines.map(ownStep)).toEqual(lines)
  })
})
