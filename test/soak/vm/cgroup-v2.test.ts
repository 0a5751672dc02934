import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { installMissing } from '../../../src/assets/host-packages.ts'
import { silent } from '../../../src/base/events.ts'
import { onHost, userHome } from '../../e2e/support/debian-13.ts'
import { mustRun } from '../../e2e/support/holdfast.ts'
import { changedSettings, printSettings } from '../../e2e/support/kernel-settings.ts'
import { base, home } from '../../e2e/support/place.ts'
import { buildVirtualMachine, runInVirtualMachine } from '../../e2e/support/virtual-machine.ts'

/** A folder in which the disk and the logs stay. Its disk keeps the code that it was built with. */
const kept = process.env['HOLDFAST_TEST_VM']
const dir = kept ?? join(base, 'vm')
const runMs = 22 * 60_000
const holdfastHome = `${userHome}/.local/share/holdfast`

/**
 * The emulated processor is too slow for more than etcd. Its members are founded without kubelet and become pods
 * afterwards. Only then is it certain that kubelet has tried to change the kernel's settings.
 */
const script = `
{ ${printSettings}; } >/share/before
{ stat --file-system --format=%T /sys/fs/cgroup; cat /sys/module/apparmor/parameters/enabled; } >/share/system
sudo ./holdfast up try --masters 1 --workers 0 --wait 30m &
up=$!
formed() { sudo sh -c 'grep -l formed ${holdfastHome}/store/try/etcd/*/genesis.json' 2>/dev/null; }
pods() { for pid in $(pgrep -x etcd); do grep -s kubepods /proc/$pid/cgroup || :; done; }
until [ "$(pods | wc -l)" = 2 ] || [ ! -e /proc/$up ]; do sleep 5; done
formed >/share/formed || sudo cat ${holdfastHome}/local/cloud.log
{ ${printSettings}; } >/share/after
pods >/share/groups
sudo dmesg | grep 'apparmor="DENIED"' >/share/denied || :
echo "done after $(cut -d. -f1 /proc/uptime) s"`

let read: (name: string) => Promise<string>

beforeAll(
  async () => {
    const qemu = {
      tool: 'qemu-system-x86_64',
      package: 'qemu-system-x86',
      reason: 'runs the virtual machine',
    }
    await installMissing({ report: silent, wanted: [qemu] })
    await mustRun(['assets', 'fetch'])
    if (!existsSync(join(dir, 'initrd.img'))) await buildVirtualMachine(dir, home().cache)
    read = await runInVirtualMachine(dir, script, runMs)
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
  expect(await read('denied')).toBe('')
})

test('up changes only the kernel settings that the documentation lists', async () => {
  const before = await read('before')
  const { listed, unlisted } = changedSettings(before, await read('after'))

  expect(await read('groups'), 'kubelet has started pods').not.toBe('')
  expect(before).toContain('kernel.panic_on_oops = 0')
  expect(listed).toContain('net.ipv4.ip_forward: 0 → 1')
  expect(unlisted).toEqual([])
})
