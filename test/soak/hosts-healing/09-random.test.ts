import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { linearizableRecipe } from '../../../src/assets/catalog.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { assetContext } from '../../../src/assets/resolve.ts'
import { silent } from '../../../src/base/events.ts'
import { checkHistory } from '../../../src/features/drills/consistency/history.ts'
import { startRegisterClients } from '../../../src/features/drills/consistency/registers.ts'
import {
  eventsOf,
  type Fault,
  randomFaults,
  randomFrom,
} from '../../control-plane/kubeadm/healing/history.ts'
import { withEtcdctl } from '../../e2e/support/administrator.ts'
import { healingBed } from '../../e2e/support/healing-bed.ts'
import { hostFaults } from '../../e2e/support/host-faults.ts'
import { votersOf } from '../../e2e/support/pool.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

/** Histories from the simulation's generator, one after the other, on real hosts. No command of Holdfast runs meanwhile. */
const farm = healingBed()
const { bed } = farm
const faults = hostFaults(bed)
const seed = Number(process.env.HEALING_SEED ?? Date.now() % 1e6)
const durationMs = 60_000 * Number(process.env.HEALING_MINUTES ?? 30)
const hosts = { masters: [...'abc'], spares: ['d'], workers: [] }
/** `after` is half as long here as in the simulation. */
const speed = 2
/** What is still broken this long after a history's last fault has begun is repaired. */
const lastMs = 70_000
const repairs = [
  'is-connected',
  'etcd-works',
  'turns-writable',
  'agent-starts',
  'unlocks',
  'ends-restore',
  'returns-manifest',
]
/** These cost a member's data. Two of them at once would need a recovery, with or without agents. */
const destructive = ['loses-data', 'is-reverted', 'is-removed']

const isWhole = (): Promise<boolean> =>
  Promise.any(
    bed.hosts.map((host) => withEtcdctl(host, 'etcdctl endpoint health --cluster --command-timeout=2s 2>&1')),
  ).then(
    (said) => said.match(/is healthy/g)?.length === 3,
    () => false,
  )

const votes = async (letter: string): Promise<boolean> =>
  `host-${letter}` in (await Promise.any(bed.hosts.map(votersOf)))

async function play(history: Fault[]): Promise<string[]> {
  const [beganMs, applied] = [performance.now(), [] as string[]]
  const endMs = history.at(-1).atMs / speed + lastMs
  let isDamaged = false
  let removed: string | undefined
  async function isPossible(letter: string, verb: string): Promise<boolean> {
    // A master's apiserver would serve the snapshot, which no agent can prevent.
    if (verb === 'restores') return (await isWhole()) && !(await votes(letter))
    // The administrator adds the member once everything else is repaired.
    if (verb === 'is-added') return false
    if (!destructive.includes(verb)) return true
    return !isDamaged && (await isWhole()) && (verb !== 'is-removed' || (await votes(letter)))
  }
  for (const { line, atMs } of eventsOf(history).filter((event) => event.atMs / speed < endMs)) {
    await sleep(Math.max(0, beganMs + atMs / speed - performance.now()))
    const [letter, verb] = line.split(' ')
    if (!(await isPossible(letter, verb))) continue
    isDamaged ||= destructive.includes(verb)
    // A host that is dead takes no further fault.
    const problem = await faults.apply(line).then(
      () => '',
      (error) => `, which fails: ${error.message.slice(0, 60)}`,
    )
    if (verb === 'is-removed' && !problem) removed = letter
    console.log(`${new Date().toISOString()} ${line}${problem}`)
    if (!problem) applied.push(verb)
  }
  await sleep(Math.max(0, beganMs + endMs - performance.now()))
  for (const verb of ['returns', ...repairs]) await faults.apply(`a,b,c,d ${verb}`)
  // Healing fills the place itself if it was in the middle of a swap.
  if (removed && !(await isWhole())) await faults.apply(`${removed} is-added`).catch(console.log)
  return applied
}

test(`random faults lose no write, and the cluster heals (HEALING_SEED=${seed})`, {
  timeout: durationMs + 1_200_000,
}, async () => {
  const { dir } = await obtain(
    linearizableRecipe(),
    await assetContext({ cache: bed.home.cache, report: silent }),
  )
  const { server, ca, cert, key } = farm.client
  const target = {
    host: '127.0.0.1',
    port: Number(new URL(server).port),
    serverName: 'kubernetes',
    ca,
    cert,
    key,
  }
  const registers = await startRegisterClients(target, '/api/v1/namespaces/default/configmaps', 300)
  const [pick, endMs] = [randomFrom(seed), performance.now() + durationMs]
  const [written, applied] = [[], []]

  try {
    while (performance.now() < endMs) {
      const writer = await eventually('a writer starts', 60_000, () => startWriter(farm.client, 3_000))
      const history = randomFaults(pick, hosts, 4, faults.has)
      const firstMs = history[0].atMs
      applied.push(
        ...(await play(history.map((one) => ({ ...one, atMs: one.atMs - firstMs }))).finally(() =>
          writer.stop({ keep: true }),
        )),
      )
      const { masters } = await farm.untilWhole(600_000)
      console.log(
        `${new Date().toISOString()} ${masters.map(({ name }) => name)} vote; ${writer.acknowledged()} writes`,
      )
      written.push(await writer.stop({ keep: true }))
    }
  } finally {
    const { attempts } = await registers.stop()
    console.log(`${applied.length} faults and repairs, ${attempts.length} reads and updates`)
    expect(await checkHistory(join(dir, 'linearizable'), attempts)).toBe('yes')
  }

  for (const { missing } of written)
    expect(await eventually('the writes are read', 60_000, missing)).toEqual([])
  console.log(await bed.run(['events', '--name=farm']))
  expect(applied.length).toBeGreaterThan(written.length)
  await bed.run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])
})
