import fc from 'fast-check'
import { expect, test } from 'vitest'
import { votersOf } from './etcd-model.ts'
import { begin, follow, notesOf } from './story.ts'
import { type Host, serves, type World } from './world.ts'

/** Random stories. The model throws at any harm. A failure prints its seed and the shortest story that shows it. */

const weights = {
  dies: 6,
  freezes: 2,
  returns: 14,
  'is-cut-off': 3,
  'cannot-reach a,b,c,d,e,f,g': 2,
  'is-connected': 8,
  'etcd-hangs': 2,
  'etcd-works': 3,
  'loses-data': 3,
  unmounts: 1,
  mounts: 3,
  'agent-dies': 2,
  'agent-starts': 5,
  'sleeps-before-record 2m': 2,
  'sleeps-after-record 2m': 3,
  leads: 3,
  locks: 1,
  unlocks: 4,
  'cannot-join': 1,
  recovers: 3,
}

const event = fc.record({
  host: fc.nat(419),
  what: fc.oneof(
    ...Object.entries(weights).map(([what, weight]) => ({ weight, arbitrary: fc.constant(what) })),
  ),
  time: fc.constantFrom('0s', '5s', '10s', '20s', '35s', '45s', '90s'),
})

const stories = fc
  .record({
    masters: fc.constantFrom(3, 5),
    spares: fc.nat(2),
    needsAllVoters: fc.boolean(),
    events: fc.array(event, { maxLength: 40, size: 'max' }),
    returning: fc.subarray([...'abcdefg']),
  })
  .map(({ masters, spares, needsAllVoters, events, returning }) => {
    const names = [...'abcdefg'].slice(0, masters + spares)
    const calm = ['is-connected', 'unlocks', 'agent-starts'].map((what) => `${names} ${what}`)
    const repairs = returning
      .filter((name) => names.includes(name))
      .flatMap((name) => ['returns', 'mounts', 'etcd-works'].map((what) => `${name} ${what}`))
    const lines = [
      `masters ${names.slice(0, masters)}${spares ? ` spares ${names.slice(masters)}` : ''} after 30s`,
      ...events.flatMap(({ host, what, time }) => [`${names[host % names.length]} ${what}`, `pass ${time}`]),
      ...repairs,
      ...calm,
    ]
    return { needsAllVoters, lines }
  })

const isMaster = (world: World, host: Host): boolean =>
  serves(host) && host.data?.etcd === world.etcds[0] && host.manifests === 'all'

/** Why only an operator can bring the cluster back to full strength. */
function whyStuck(world: World): string | undefined {
  const [etcd] = world.etcds
  const canBeMaster = (host: Host): boolean =>
    serves(host)
      ? host.data?.etcd === etcd
      : host.power === 'on' &&
        host.isMounted &&
        !host.cannotJoin &&
        !(host.isHanging && host.data && votersOf(etcd).some(({ id }) => id === host.data?.id))
  if (!etcd.leader) return 'no quorum'
  if (votersOf(etcd).length === 1) return 'a single voter'
  if (world.hosts.filter(canBeMaster).length < world.masters) return 'too few hosts'
  const hasGivenUp = notesOf(world).some((note) => /left alone: 3 new members/.test(note))
  return hasGivenUp ? 'three swaps in a row' : undefined
}

/** Each learner that cannot join takes ten minutes, and later ones wait for an hour. */
const mostMinutes = 6 * 60

/** @returns what happened, and last how it ended */
function play({
  lines: [first = '', ...lines],
  needsAllVoters,
}: {
  lines: string[]
  needsAllVoters: boolean
}) {
  const world = { ...begin(first), needsAllVoters }
  const said = lines.flatMap((line) => follow(world, line))
  for (let minutes = 0; minutes < mostMinutes; minutes++) {
    said.push(...follow(world, 'pass 1m'))
    const isWhole = world.hosts.filter((host) => isMaster(world, host)).length >= world.masters
    const end = isWhole ? 'full strength' : whyStuck(world)
    if (end) return [...said, `${end} in generation ${Math.min(2, world.etcds[0].generation)}`]
  }
  throw new Error(`the cluster does not return to full strength: ${notesOf(world).join('; ')}`)
}

const runs = Number(process.env.QUORUM_RUNS ?? 0)
const timeoutMs = runs ? 3_600_000 : 120_000

test('random faults do no harm, and the cluster heals once they end', { timeout: timeoutMs }, () => {
  const said = new Set<string>()
  const property = fc.property(stories, (story) => {
    for (const line of play(story)) said.add(line.replace(/^after \S+: . /, '').replace(/ [a-g]\b/, ''))
  })

  fc.assert(property, { numRuns: 100, seed: 1 })

  expect([...said]).toEqual(
    expect.arrayContaining([
      'removes',
      'promotes',
      'stands by',
      'full strength in generation 1',
      'full strength in generation 2',
      'no quorum in generation 1',
      'too few hosts in generation 1',
    ]),
  )
})

test('the same holds for a new seed', { timeout: timeoutMs }, () => {
  const briefly = { numRuns: 30, interruptAfterTimeLimit: 500, markInterruptAsFailure: false }

  fc.assert(
    fc.property(stories, (story) => void play(story)),
    runs ? { numRuns: runs } : briefly,
  )
})
