import { expect, test } from 'vitest'
import type { Host } from '../../../src/base/exec/host.ts'
import { HostCommandError } from '../../../src/base/exec/host.ts'
import {
  evictionThresholds,
  type KubeletStart,
  readRoom,
  roomOn,
} from '../../../src/control-plane/kubeadm/manifests/disk-room.ts'

const gb = 1e9
const own = { evictionHard: { 'nodefs.available': '5%' } }

test.each<[string, number, Partial<KubeletStart>, number]>([
  ['the default for images', 19, {}, 4],
  ['the next default, once one is crossed', 14, {}, 4],
  ['the size of the disk, once all are crossed', 9, {}, 8.488],
  ['only the configured threshold', 19, { configs: [own] }, 14],
  ['merged defaults', 19, { configs: [{ ...own, mergeDefaultEvictionSettings: true }] }, 4],
  ['the defaults under a drop-in', 19, { configs: [{}, own] }, 4],
  ['a soft threshold', 19, { configs: [{ evictionSoft: { 'nodefs.available': '18G' } }] }, 1],
  ['a flag over the file', 19, { configs: [own], flags: { 'eviction-hard': 'nodefs.available<2%' } }, 17],
  ['no disabled threshold', 19, { flags: { 'eviction-hard': 'nodefs.available<0%' } }, 18.488],
])('the limit is %s', (_, freeGb, start, roomGb) => {
  const thresholds = evictionThresholds({ flags: {}, configs: [], ...start })

  expect(roomOn({ totalBytes: 100 * gb, freeBytes: freeGb * gb }, thresholds).bytes).toBe(
    Math.round(roomGb * gb),
  )
})

test.each([
  ['/shared', { bytes: 2 * gb, threshold: 'imagefs.available<17%' }],
  ['/separate', { bytes: 18_488e6 }],
])("the running kubelet's settings apply only to the disks that it watches: %s", async (folder, room) => {
  const outputs: Record<string, string> = {
    [`stat --file-system --format=%S %b %a ${folder}`]: '1000 100000000 19000000\n',
    'systemctl show --property=MainPID --value kubelet': '7\n',
    'cat /proc/7/cmdline': 'kubelet\0--config\0/k.yaml\0--config-dir=/k.d\0',
    'find -L /k.d -name *.conf': '/k.d/a.conf\n',
    'cat /k.d/a.conf': 'evictionHard: {imagefs.available: 17%, memory.available: 18G}',
    'stat -L --format=%d /shared': '1',
    'stat -L --format=%d /separate': '2',
    'stat -L --format=%d /var/lib/kubelet': '1',
  }
  const run: Host['run'] = async (words) => {
    const [command, stdout] = [words.join(' '), outputs[words.join(' ')]]
    if (stdout === undefined) throw new HostCommandError({ host: 'a', command, exitStatus: 1, stderr: '' })
    return { stdout, stderr: '' }
  }

  expect(await readRoom({ run } as Host, folder)).toEqual(room)
})
