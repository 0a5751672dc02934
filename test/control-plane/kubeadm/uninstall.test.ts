import { expect, test } from 'vitest'
import { isPossible, runOnEmptyHost, source } from './empty-host.ts'

/** Each namespace has one image and one container, whose deletion is logged. */
const ctr = `#!/bin/sh
case "$2 $3" in
'namespaces list') cat /run/namespaces ;;
*list) echo one ;;
*) echo "$@" >>/run/deleted ;;
esac`

const ofKubernetes = ['containers', 'images']
  .map((kind) => `--namespace=k8s.io ${kind} delete one\n`)
  .join('')

test.runIf(isPossible)('a reset removes containerd only if nothing but Kubernetes uses it', async () => {
  const found = await runOnEmptyHost(`import * as fs from 'node:fs'
import { execFileSync } from 'node:child_process'
import { uninstall } from ${source('control-plane/kubeadm/steps/uninstall.ts')}
import { localHost } from ${source('base/exec/local.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', '/opt'])
const files = ['/var/lib/containerd/meta.db', '/etc/systemd/system/containerd.service', '/opt/holdfast/bin/kubelet']
for (const path of files) await writeDurably(path, '')
await writeDurably('/opt/holdfast/bin/ctr', ${JSON.stringify(ctr)}, 0o755)
const found = []
for (const namespaces of [undefined, 'k8s.io\\nmine\\n', 'k8s.io\\n']) {
  if (namespaces) fs.writeFileSync('/run/namespaces', namespaces)
  fs.writeFileSync('/run/deleted', '')
  const kept = await uninstall(localHost())
  found.push([kept ?? 'removed', files.map((path) => fs.existsSync(path)), fs.readFileSync('/run/deleted', 'utf8')])
}
process.stdout.write(JSON.stringify(found))`)

  expect(found).toEqual([
    [expect.stringContaining('does not respond'), [true, true, false], ''],
    [expect.stringContaining('mine'), [true, true, false], ofKubernetes],
    ['removed', [false, false, false], ''],
  ])
})

/** Before 1.30, kubeadm unmounts in the order of mounting, and ignores failures. */
const oldKubeadm = `#!/bin/sh
findmnt -ln -o TARGET | grep "^$(realpath /var/lib/kubelet)/" | while read -r path; do umount "$path"; done
rm -rf /var/lib/kubelet/* || :`

test.runIf(isPossible)('a reset deletes nothing on a volume that is still mounted', async () => {
  const found = await runOnEmptyHost(`import * as fs from 'node:fs'
import { execFileSync } from 'node:child_process'
import { resetNode } from ${source('control-plane/kubeadm/steps/remove-host.ts')}
import { localHost } from ${source('base/exec/local.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
await writeDurably('/usr/local/sbin/kubeadm', ${JSON.stringify(oldKubeadm)}, 0o755)
await writeDurably('/var/lib/elsewhere/config.yaml', '')
fs.symlinkSync('elsewhere', '/var/lib/kubelet')
const volume = '/var/lib/kubelet/pods/a/my volume'
for (const path of [volume, volume + '/nested']) {
  fs.mkdirSync(path, { recursive: true })
  await writeDurably('/run/storage/data', '')
  execFileSync('mount', ['--bind', '/run/storage', path])
}
const reset = async () => [
  await resetNode(localHost(), '10.96.0.0/12').then(() => 'done', (error) => error.message),
  ...['/run/storage/data', '/var/lib/kubelet/config.yaml'].map((path) => fs.existsSync(path)),
]
const busy = fs.openSync(volume + '/nested/data')
const first = await reset()
fs.closeSync(busy)
process.stdout.write(JSON.stringify([first, await reset()]))`)

  expect(found).toEqual([
    [expect.stringContaining('pods/a/my volume'), true, true],
    ['done', true, false],
  ])
})
