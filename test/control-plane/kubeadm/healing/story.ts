import { readFileSync } from 'node:fs'
import { durationMs } from '../../../../src/spec/repair.ts'
import { comparison, notesIn } from './comparison.ts'
import { ownMember, serves } from './raft.ts'
import { type Layout, tickMs, votersOf, type World } from './world.ts'

/* Plays stories of masters and spares. testdata/README.md describes their lines. */

/** Each story of a file begins with `= TITLE`. */
export const storiesIn = (file: string): { title: string; lines: string[] }[] =>
  readFileSync(file, 'utf8')
    .split(/^= /m)
    .slice(1)
    .map((text) => {
      const [title = '', ...lines] = text.trim().split('\n')
      return { title, lines }
    })

export const inWords = (ms: number): string =>
  `${ms >= 60_000 ? `${Math.floor(ms / 60_000)}m` : ''}${ms % 60_000 || ms === 0 ? `${(ms % 60_000) / 1000}s` : ''}`

function layoutIn(line: string): Layout {
  const after = (word: string): string | undefined => new RegExp(`${word} (\\S+)`).exec(line)?.[1]
  const [masters, spares, workers] = ['masters', 'spares', 'workers'].map(
    (role) => after(role)?.split(',') ?? [],
  )
  const [hasPower, isOldEtcd] = [line.includes('power'), line.includes('old-etcd')]
  return {
    masters,
    spares,
    workers,
    zones: after('zones'),
    hasPower,
    isOldEtcd,
    isDryRun: line.includes('dry-run'),
    isReversed: line.includes('reversed'),
    afterMs: durationMs(after('after') ?? '5m'),
  }
}

const notesOf = (world: World): string[] =>
  notesIn(world).map(({ host, text, inMs }) => `${host}: ${text}${inMs ? ` in ${inWords(inMs)}` : ''}`)

const complaintsIn = ({ pool }: World): string[] =>
  pool.flatMap(({ name, agent }) =>
    Object.entries(agent?.waiting ?? {}).flatMap(([part, why]) => (why ? `${name}: ${part}: ${why}` : [])),
  )

const votersIn = ({ pool }: World): string[] =>
  pool
    .filter((host) => serves(host) && host.leader === host && ownMember(host))
    .map(
      ({ data }) =>
        `${votersOf(data.entry)
          .map(({ host }) => host)
          .sort()} vote`,
    )

/** What is undone before each of the two comparisons. An agent that does not run, or is told to wait, heals nothing. */
const beforeSettling = ['agent-starts', 'unlocks']
const repairs = [
  ...[
    'returns',
    'returns',
    'is-connected',
    'etcd-works',
    'mounts',
    'turns-writable',
    'can-join',
    'has-everything',
  ],
  ...[
    'gets-controller',
    'ends-restore',
    'removes-flag',
    'returns-manifest',
    'is-added',
    'is-joined',
    'is-updated',
  ],
]

/** @returns the lines of the story with the answers that the agents give, and the promises that they break */
export async function play([first, ...lines]: readonly string[]): Promise<{
  answered: string[]
  broken: string[]
}> {
  const { healed, tick, apply, settle, settleRepaired, broken } = comparison(layoutIn(first))
  const onAll = (verbs: string[]): void => {
    for (const verb of verbs) apply(`${healed.hosts.map(({ name }) => name)} ${verb}`)
  }

  async function pass(ms: number): Promise<string[]> {
    const said: string[] = []
    for (let passedMs = 0; passedMs < ms; passedMs += tickMs)
      for (const event of await tick()) said.push(`after ${inWords(passedMs)}: ${event}`)
    return said
  }

  async function follow(line: string): Promise<string[]> {
    if (line.startsWith('pass ')) return [...(await pass(durationMs(line.slice(5)))), ...notesOf(healed)]
    if (line === 'closed') return healed.pool.filter(({ agent }) => agent?.isStray()).map(({ name }) => name)
    if (line === 'complaints') return complaintsIn(healed)
    if (line === 'voters') return votersIn(healed)
    if (line === 'settle') {
      onAll(beforeSettling)
      return [...(await settle()), ...notesOf(healed), ...votersIn(healed)]
    }
    if (line === 'repair') {
      onAll([...beforeSettling, ...repairs])
      return [...(await settleRepaired()), ...notesOf(healed), ...votersIn(healed)]
    }
    apply(line)
    return []
  }

  // The cluster has worked for a while.
  await pass(6 * tickMs)
  const answered = [first]
  for (const line of lines.filter((one) => !one.startsWith('->')))
    answered.push(line, ...(await follow(line)).map((answer) => `-> ${answer}`))
  return { answered, broken: broken() }
}
