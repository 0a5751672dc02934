import fc from 'fast-check'
import { expect, test } from 'vitest'
import { votersOf } from './etcd-model.ts'
import { begin, follow, notesOf } from './story.ts'
import { type Host, serves, type World } from './world.ts'

/** Random stories. The model throws at any harm. A failure prints its seed and the shortest story that shows it. */

/** Each fault with its weight and its end. */
const faults: [number, string, string?][] = [
  [6, 'dies', 'returns'],
  [2, 'freezes', 'returns'],
  [3, 'is-cut-off', 'is-connected'],
  [2, 'cannot-reach a,b,c,d,e,f,g', 'is-connected'],
  [2, 'etcd-hangs', 'etcd-works'],
  [1, 'unmounts', 'mounts'],
  [2, 'agent-dies', 'agent-starts'],
  [1, 'locks', 'unlocks'],
  [3, 'loses-data'],
  [1, 'cannot-join'],
  [1, 'sleeps-before-record 2m'],
  [2, 'sleeps-after-record 2m'],
  [3, 'leads'],
  [3, 'recovers'],
]

const event = fc.record({
  // Divisible by every number of hosts.
  host: fc.nat(419),
  fault: fc.oneof(...faults.map(([weight, ...lines]) => ({ weight, arbitrary: fc.constant(lines) }))),
  time: fc.constantFrom('0s', '10s', '20s', '35s', '40s', '45s', '90s', '3m'),
  /** It lasts for this many further events. */
  overlap: fc.constantFrom(0, 0, 0, 1, 1, 2, 4),
})

const stories = fc
  .record({
    masters: fc.constantFrom(3, 5),
    spares: fc.nat(2),
    needsAllVoters: fc.boolean(),
    events: fc.array(event, { maxLength: 24, size: 'max' }),
  })
  .map(({ masters, spares, needsAllVoters, events }) => {
    const names = [...'abcdefg'].slice(0, masters + spares)
    const on = (host: number, what?: string) => (what ? [`${names[host % names.length]} ${what}`] : [])
    const endsAfter = (now: number): string[] =>
      events.flatMap(({ host, fault, overlap }, at) => (at + overlap === now ? on(host, fault[1]) : []))
    const lines = [
      `masters ${names.slice(0, masters)}${spares ? ` spares ${names.slice(masters)}` : ''} after 30s`,
      ...events.flatMap(({ host, fault, time }, at) => [
        ...on(host, fault[0]),
        `pass ${time}`,
        ...endsAfter(at),
      ]),
      // Hosts, disks and members that are broken now stay broken.
      ...['is-connected', 'unlocks', 'agent-starts'].map((what) => `${names} ${what}`),
    ]
    return { needsAllVoters, lines }
  })

const isMaster = (world: World, host: Host): boolean =>
  serves(host) && host.data?.etcd === world.etcds[0] && host.manifests === 'all'

/** Why only an operator can bring the cluster back to full strength. */
function whyStuck(world: World): string | undefined {
  const [etcd] = world.etcds
  const canBeMaster = (host: Host): boolean =>
    isMaster(world, host) ||
    (host.power === 'on' &&
      host.isMounted &&
      !host.cannotJoin &&
      !(host.isHanging && votersOf(etcd).some(({ id }) => id === host.data?.id)))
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

  fc.assert(property, { numRuns: 80, seed: 1 })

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
