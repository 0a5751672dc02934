import { describe, expect, test } from 'vitest'
import { drillHolder, memberFile, operatorLockFile } from '../../../src/control-plane/kubeadm/host/paths.ts'
import { isPossible, runOnEmptyHost, source } from './empty-host.ts'

const joined = '--initial-cluster-state=existing'

/** On a master whose etcd has these flags and seems to listen. */
const onMaster = (flags: string[], program: string) => {
  const command = ['etcd', '--data-dir=/var/lib/etcd', ...flags]
  const manifest = JSON.stringify({ kind: 'Pod', spec: { containers: [{ name: 'etcd', command }] } })
  return runOnEmptyHost(`import * as fs from 'node:fs'
import { writeDurably } from ${source('base/system/files.ts')}
await writeDurably('/etc/kubernetes/manifests/etcd.yaml', ${JSON.stringify(manifest)})
await writeDurably('/var/lib/etcd/member/snap/db', 'data')
await writeDurably('${memberFile}', JSON.stringify({ version: 1, generation: 0, mountPoint: '/' }))
await writeDurably('/usr/local/sbin/ss', '#!/bin/sh\\necho \\'"etcd",pid=1\\'', 0o755)
const print = (value) => process.stdout.write(JSON.stringify(value))
${program}`)
}

describe.runIf(isPossible)('a drill that takes the data of a member', () => {
  const refusal = (flags: string[], before = '') =>
    onMaster(
      flags,
      `import { prepareDataLoss } from ${source('features/drills/faults/disk.ts')}
${before}
print(await prepareDataLoss().then(() => '', ({ message }) => message))`,
    )

  test('is possible on a master that heals', async () => {
    expect(await refusal([joined])).toBe('')
  })

  test.each([
    ['healing is not active on it', [joined], `fs.rmSync('${memberFile}')`],
    ['its etcd would bootstrap an empty cluster', [], ''],
    ['a member with --wal-dir does not rejoin', [joined, '--wal-dir=/wal'], ''],
    ['/var/lib/etcd needs', [joined], `fs.truncateSync('/var/lib/etcd/member/snap/db', 2 ** 42)`],
  ])('is refused if %s', async (why, flags, before) => {
    expect(await refusal(flags, before)).toContain(why)
  })
})

test.runIf(isPossible)('kured may not reboot a master during a drill', async () => {
  const said = await onMaster(
    [joined],
    `import { execFileSync } from 'node:child_process'
await writeDurably('${operatorLockFile}', '${drillHolder}someone')
const ask = \`import { answerMayReboot } from ${source('control-plane/kubeadm/agent/master/reboot.ts')}
await answerMayReboot()\`
try {
  execFileSync('flock', ['${operatorLockFile}', process.execPath, '--input-type=module', '--eval', ask])
  print('it may')
} catch ({ stdout }) {
  print(String(stdout))
}`,
  )

  expect(said).toContain('This host must not reboot: a drill is running')
})
