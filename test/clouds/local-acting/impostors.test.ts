import { type ChildProcess, spawn } from 'node:child_process'
import { chownSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { removeLeftovers } from '../../../scripts/leftovers.ts'
import { findMachines, killMachine, removeMachine } from '../../../src/clouds/local/machine/machine.ts'
import { balancerState } from '../../../src/clouds/local/network/balancer.ts'
import { localPaths, writeRecord } from '../../../src/clouds/local/records/records.ts'
import type { LocalMachine } from '../../../src/clouds/local/types.ts'
import { type Bench, setUpBench } from '../local/bench.ts'

const nobody = 65534

/** Anybody can start a process with any arguments. Root's own processes may have such arguments too: an editor's, say. */
describe.skipIf(process.getuid?.() !== 0)('processes that only look like ours', () => {
  let bench: Bench
  let started: ChildProcess[] = []
  beforeEach(() => {
    bench = setUpBench()
  })
  afterEach(async () => {
    for (const child of started) child.kill('SIGKILL')
    started = []
    await bench.close()
  })

  async function start(uid: number, command: string, ...words: string[]): Promise<void> {
    const child = spawn(command, words, { uid, gid: uid, stdio: ['pipe', 'ignore', 'ignore'] })
    started.push(child)
    await new Promise((resolve, reject) => child.once('spawn', resolve).once('error', reject))
  }

  const claimMachine = (uid: number, id: string) =>
    start(
      uid,
      ...(['sh', '-c', 'read line', 'systemd-nspawn'] as const),
      `--machine=${bench.home.prefix}-${id}`,
      `--directory=${localPaths(bench.home).cluster('c')}/machines/${id}/root`,
    )

  test.each([nobody, 0])('are no machines of this home (user %i)', async (uid) => {
    await claimMachine(uid, 'w-abcde')

    expect(await findMachines(bench.home)).toEqual([])
  })

  test("get no cluster's volumes deleted", async () => {
    const paths = localPaths(bench.home)
    const network = { cidr: '10.0.0.0/24', gateway: '10.0.0.1', device: 'none', egress: 'none' }
    await writeRecord(paths.clusterRecord('c'), { name: 'c', index: 0, groups: {}, network })
    mkdirSync(paths.volumes('c'))
    const data = join(paths.volumes('c'), 'a-main-abcde.img')
    writeFileSync(data, 'data')
    await claimMachine(nobody, '..')

    await bench.start({ actions: { ...bench.world.actions(), findMachines, killMachine, removeMachine } })

    expect(existsSync(data)).toBe(true)
  })

  test("get no cluster removed as a killed test's", async () => {
    await start(0, 'sh', '-c', 'read line', `${bench.home.prefix}-real`)
    const base = join(bench.home.dir, 'of-another-user')
    mkdirSync(base)
    chownSync(base, nobody, nobody)

    await removeLeftovers({ base, prefix: bench.home.prefix }, () => {})

    expect(started[0]?.kill(0)).toBe(true)
    expect(started[0]?.exitCode ?? started[0]?.signalCode).toBeNull()
  })

  test('are no balancer', async () => {
    const root = join(localPaths(bench.home).cluster('c'), 'balancer/root')
    mkdirSync(join(root, 'empty'), { recursive: true })
    await start(nobody, 'tail', root, '/usr/sbin/haproxy', '-f', '/dev/null')

    expect(await balancerState(bench.home, { name: 'c', index: 0, groups: {} })).toBeUndefined()
  })
})

test('a folder with volumes is not removed as a machine', async () => {
  const bench = setUpBench()
  try {
    const volumes = localPaths(bench.home).volumes('c')
    mkdirSync(volumes, { recursive: true })
    const machine: LocalMachine = {
      id: '..',
      cluster: 'c',
      group: 'w',
      role: 'node',
      zone: 'a',
      address: '',
      device: 'hf-000000-none',
      state: 'stopped',
      bootedAt: '',
    }

    await expect(removeMachine(bench.home, machine)).rejects.toMatchObject({ code: 'folder-busy' })

    expect(existsSync(volumes)).toBe(true)
  } finally {
    await bench.close()
  }
})
