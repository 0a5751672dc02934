import { expect, test } from 'vitest'
import { originalFolder } from '../../../src/control-plane/kubeadm/host/paths.ts'
import { declarationOf } from '../../../src/control-plane/kubeadm/observe/adoption.ts'
import { apiserverFolder, renderApiserverFiles } from '../../../src/kube/config/apiserver-files.ts'
import { createSecretsKey } from '../../../src/state/pki/secrets-keys.ts'
import { isPossible, runOnEmptyHost, source } from './empty-host.ts'
import { seenWith } from './seen.ts'

/** Runs the task on a host with these files. Returns the files that contain `text`, before and afterwards. */
async function forgetMasterWith(files: Record<string, string>, text: string): Promise<string[][]> {
  const program = `import { spawnSync } from 'node:child_process'
import { forgetMaster } from ${source('control-plane/kubeadm/agent/master/master.ts')}
import { writeDurably } from ${source('base/system/files.ts')}
const search = ['-rlF', '-e', ${JSON.stringify(text)}, '/etc', '/var/lib']
const find = () => spawnSync('grep', search, { encoding: 'utf8' }).stdout.split('\\n').filter(Boolean)
for (const [path, text] of ${JSON.stringify(Object.entries(files))}) await writeDurably(path, text)
const before = find()
await forgetMaster({ keepsData: true })
process.stdout.write(JSON.stringify([before, find()]))`
  return runOnEmptyHost(program)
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
