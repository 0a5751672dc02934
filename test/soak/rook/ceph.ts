import { createHash, randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect } from 'vitest'
import { nodes, type Target } from '../../e2e/support/client.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { mainPool, minutes } from './support.ts'

/** Asks Ceph itself, with its own tools. Nothing here relies on Rook's reports or on Holdfast. */

interface Status {
  quorum: number[]
  monmap: { num_mons: number }
  mgrmap: { available: boolean }
  osdmap: { num_osds: number; num_up_osds: number }
  pgmap: { pgs_by_state?: { state_name: string; count: number }[] }
}

/** Empty if every daemon is up and every object has all its copies. */
function flawsOf({ quorum, monmap, mgrmap, osdmap, pgmap: { pgs_by_state: groups = [] } }: Status): string[] {
  return [
    quorum.length < monmap.num_mons && `${quorum.length} of ${monmap.num_mons} monitors`,
    osdmap.num_up_osds < osdmap.num_osds && `${osdmap.num_up_osds} of ${osdmap.num_osds} OSDs`,
    !mgrmap.available && 'no manager',
    groups.length === 0 && 'no placement groups',
    ...groups.map(({ state_name: state }) => !state.startsWith('active+clean') && state),
  ].filter((flaw) => flaw !== false)
}

const toolbox = [
  'kubectl',
  '--kubeconfig=/etc/kubernetes/admin.conf',
  '--namespace=rook-ceph',
  'exec',
  '--stdin',
  'deployment/rook-ceph-tools',
  '--',
] as const

/** Repeats the action until the returned function is called, and for an hour at most. */
function repeat(everyMs: number, action: () => Promise<unknown>): () => Promise<void> {
  let endMs = performance.now() + 60 * minutes
  const loop = (async () => {
    while (performance.now() < endMs) await Promise.all([action().catch(() => {}), sleep(everyMs)])
  })()
  return () => {
    endMs = 0
    return loop
  }
}

/** Half of the time between two of Rook's reports. */
const maxAnswerAgeMs = 30_000

const log = (text: string): void => console.log(`${new Date().toISOString().slice(11, 19)} ${text}`)

export function cephOn(master: () => TestHost, target: () => Target) {
  const run = async (words: readonly string[], input = '', timeoutMs = minutes): Promise<string> =>
    (await master().host.run([...toolbox, ...words], { input, timeoutMs })).stdout
  const ask = async (...words: string[]) => JSON.parse(await run(['ceph', '--format=json', ...words]))
  const flaws = async (): Promise<string[]> => flawsOf(await ask('status'))
  /** The SHA-256 of each object whose write Ceph has acknowledged. */
  const written = new Map<string, string>()

  async function write(): Promise<void> {
    const [name, content] = [randomBytes(8).toString('hex'), randomBytes(64 * 1024).toString('hex')]
    await run(['rados', '--pool', mainPool, 'put', name, '-'], content)
    written.set(name, createHash('sha256').update(content).digest('hex'))
  }

  return {
    run,
    ask,
    flaws,
    /** Ceph answers EBUSY if the daemon is needed. */
    mayStop: (daemon: string, id: string): Promise<boolean> =>
      run(['ceph', daemon, 'ok-to-stop', id]).then(
        () => true,
        (error) => (/EBUSY/.test(`${error} ${error.stderr}`) ? false : Promise.reject(error)),
      ),
    untilClean: (timeoutMs = 6 * minutes): Promise<void> =>
      eventually('Ceph is clean', timeoutMs, async () => expect((await flaws()).join()).toBe(''), 5_000),

    async writeObjects(count: number): Promise<void> {
      for (let done = 0; done < count; done += 1) await write()
    },

    async expectAllObjects(): Promise<void> {
      const folder = (await run(['mktemp', '--directory'])).trim()
      const each = [
        'xargs',
        '--max-procs=2',
        '-I{}',
        'rados',
        '--pool',
        mainPool,
        'get',
        '{}',
        `${folder}/{}`,
      ]
      await run(each, [...written.keys()].join('\n'), 5 * minutes)
      const sums = await run(['sha256sum', ...[...written.keys()].map((name) => `${folder}/${name}`)])
      expect(written.size).toBeGreaterThan(0)
      expect(sums.trim().split('\n')).toEqual([...written].map(([name, sum]) => `${sum}  ${folder}/${name}`))
      console.log(`${written.size} objects are intact`)
    },

    /**
     * Writes objects and watches Ceph during the action. Every step begins with a cordon.
     * @returns each cordon with what Ceph had last said before it
     */
    async watchSteps(action: () => Promise<unknown>) {
      const steps: { node: string; flaws: string[] }[] = []
      let [last, askedMs] = [['no answer'], 0]
      const writtenBefore = written.size
      const readCordoned = async (): Promise<string[]> =>
        (await nodes(target()))
          .filter(({ spec }) => 'unschedulable' in spec)
          .map(({ metadata }) => metadata.name)
      let cordoned = await readCordoned()
      const stops = [
        repeat(10_000, write),
        repeat(3_000, async () => {
          const [beganMs, now] = [performance.now(), await flaws().catch(() => ['no answer'])]
          askedMs = beganMs
          if (now.join() !== last.join()) log(`Ceph: ${now.join(', ') || 'clean'}`)
          last = now
        }),
        repeat(300, async () => {
          const before = performance.now() - askedMs < maxAnswerAgeMs ? last : ['no recent answer']
          const now = await readCordoned()
          for (const node of now.filter((one) => !cordoned.includes(one))) {
            log(`${node} is cordoned`)
            steps.push({ node, flaws: before })
          }
          cordoned = now
        }),
      ]
      await action().finally(() => Promise.all(stops.map((stop) => stop())))
      expect.soft(written.size, 'objects written meanwhile').toBeGreaterThan(writtenBefore + 1)
      return steps
    },
  }
}
