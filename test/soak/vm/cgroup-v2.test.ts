import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { bundleAgent } from '../../../src/assets/agent-bundle.ts'
import { onHost } from '../../e2e/support/debian-13.ts'
import { mustRun } from '../../e2e/support/holdfast.ts'
import { changedSettings, printSettings } from '../../e2e/support/kernel-settings.ts'
import { base, home, project } from '../../e2e/support/place.ts'
import { buildVirtualMachine, installQemu, runInVirtualMachine } from '../../e2e/support/virtual-machine.ts'

/** A folder in which the disk and the logs stay. Its disk keeps the code that it was built with. */
const kept = process.env['HOLDFAST_TEST_VM']
const dir = kept ?? join(base, 'vm')
const runMs = 45 * 60_000

/** The job calls the program of the drills' faults itself, to look at the machine while each fault lasts. */
const job = readFileSync(join(import.meta.dirname, 'job.sh'), 'utf8')

let read: (name: string) => Promise<string>

beforeAll(
  async () => {
    await installQemu()
    await mustRun(['assets', 'fetch'])
    if (!existsSync(join(dir, 'initrd.img'))) await buildVirtualMachine(dir, home().cache)
    const faults = await bundleAgent(join(project, 'src/features/drills/faults/main.ts'), home().cache)
    const files = {
      'job.sh': job,
      'settings.sh': printSettings,
      'fault.cjs': readFileSync(faults.path, 'utf8'),
    }
    read = await runInVirtualMachine(dir, files, runMs)
    console.log((await read('job.log')) || (await read('console.log')))
  },
  runMs + 8 * 60_000,
)

afterAll(async () => {
  if (!kept) await onHost('rm', '-rf', '--one-file-system', dir)
})

test('both etcd clusters form on a kernel with cgroup v2 and AppArmor', async () => {
  expect(await read('system')).toBe('cgroup2fs\nY\n')
  expect((await read('formed')).match(/main|events/g)?.sort()).toEqual(['events', 'main'])
  expect((await read('groups')).match(/^0::\/system\.slice\/hf-.*\.scope\/.*kubepods.*$/gm)).toHaveLength(2)
  expect(await read('kernel.log')).toContain('AppArmor')
  expect(await read('kernel.log')).not.toContain('apparmor="DENIED"')
})

test('the apiserver runs with the systemd cgroup driver, and the cluster passes validate', async () => {
  expect(await read('apiserver')).toMatch(/^0::.*\/kubepods\.slice\/.*\/cri-containerd-\w+\.scope\n$/)
  expect(await read('validated')).toContain('Cluster try is ready')
})

test('up changes only the kernel settings that the documentation lists', async () => {
  const before = await read('before')
  const { listed, unlisted } = changedSettings(before, await read('after'))

  expect(await read('groups'), 'kubelet has started pods').not.toBe('')
  expect(before).toContain('kernel.panic_on_oops = 0')
  expect(listed).toContain('net.ipv4.ip_forward: 0 → 1')
  expect(unlisted).toEqual([])
})

test('slow-disk limits the writes of etcd’s control group, until it ends', async () => {
  const seconds = Number(/copied, ([\d.]+) s/.exec(await read('slow'))?.[1])

  expect(await read('limit'), await read('answers')).toMatch(/^\d+:\d+ .*wiops=2\n$/)
  // 60 writes, at two a second. A slow computer only adds to that.
  expect(seconds).toBeGreaterThan(20)
  expect(await read('no-limit')).toBe('')
})

test('hang-machine stops etcd, kubelet and containerd but not the system, until it ends', async () => {
  const stopped = async (file: string) =>
    [...(await read(file)).matchAll(/^T (.*)$/gm)].map(([, name]) => name)

  expect((await stopped('hung')).sort()).toEqual(['containerd', 'etcd', 'etcd', 'kubelet'])
  expect(await read('continued')).toContain('kubelet')
  expect(await stopped('continued')).toEqual([])
})

test('a killed machine is replaced, and its control group goes', async () => {
  const [first, second] = [await read('first-scope'), await read('second-scope')]

  for (const scopes of [first, second]) expect(scopes).toMatch(/^hf-\S+-master-\S+\.scope\n$/)
  expect(second).not.toBe(first)
})

test('delete leaves no control group, process, loop device or link', async () => {
  expect(await read('balancer-scope')).toContain('.scope')
  expect(await read('done')).toContain('deleted')
  expect(await read('left')).toBe('')
})
