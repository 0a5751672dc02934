import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { declarationOf } from '../../../src/control-plane/kubeadm/observe/adoption.ts'
import { originalFolder } from '../../../src/control-plane/kubeadm/paths.ts'
import { apiserverFolder, renderApiserverFiles } from '../../../src/kube/config/apiserver-files.ts'
import { createSecretsKey } from '../../../src/state/pki/secrets-keys.ts'
import { seenWith } from './seen.ts'

const source = (path: string): string => JSON.stringify(join(import.meta.dirname, '../../../src', path))
const isPossible = process.getuid?.() === 0 && existsSync('/usr/bin/unshare')

/** The agent's paths are fixed, so it gets empty folders there, and a systemctl for which no unit is active. */
const emptyHost = `
for folder in /etc /run /var/lib /usr/local/sbin; do mount -t tmpfs tmpfs $folder; done
printf '#!/bin/sh\\n[ "$1" != is-active ]\\n' >/usr/local/sbin/systemctl
chmod +x /usr/local/sbin/systemctl
exec "$@"`

/** Runs the task on a host with these files. Returns the files that contain `text`, before and afterwards. */
async function forgetMasterWith(files: Record<string, string>, text: string): Promise<string[][]> {
  const program = `import { spawnSync } from 'node:child_process'
import { forgetMaster } from ${source('control-plane/kubeadm/agent/master.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
const search = ['-rlF', '-e', ${JSON.stringify(text)}, '/etc', '/var/lib']
const find = () => spawnSync('grep', search, { encoding: 'utf8' }).stdout.split('\\n').filter(Boolean)
for (const [path, text] of ${JSON.stringify(Object.entries(files))}) await writeDurably(path, text)
const before = find()
await forgetMaster({ keepsData: true })
process.stdout.write(JSON.stringify([before, find()]))`
  const node = [process.execPath, '--input-type=module', '--eval', program]
  const words = ['--mount', '--net', 'sh', '-ec', emptyHost, 'sh', ...node]
  return JSON.parse((await promisify(execFile)('unshare', words, { timeout: 60_000 })).stdout)
}

test.runIf(isPossible)('a retired first master of existing hosts loses the key for Secrets', async () => {
  // Unlike the other masters, it has no list of copied files that names the key.
  const key = createSecretsKey()
  const cluster = declarationOf('shop', seenWith(), [])
  const rendered = Object.entries(renderApiserverFiles(cluster, { keys: [key], encrypts: true }))
  const files = [apiserverFolder, `${originalFolder}/apiserver`].flatMap((folder) =>
    rendered.map(([name, text]) => [`${folder}/${name}`, text]),
  )

  const [before, after] = await forgetMasterWith(Object.fromEntries(files), key.secret)

  expect(before).toHaveLength(2)
  expect(after).toEqual([])
})
