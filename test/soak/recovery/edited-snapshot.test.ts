import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { etcdRecipe } from '../../../src/assets/catalog.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { administratorsGroup, bindingName, groupPattern } from '../../../src/kube/api/administrators.ts'
import { parseProviders } from '../../../src/kube/encryption/providers.ts'
import { applyEdits, findEdits } from '../../../src/kube/etcd/edit-snapshot.ts'
import { readContents } from '../../../src/kube/etcd/snapshot-contents.ts'
import { type ClusterPki, ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { folderOf, startApi } from '../charts/support.ts'

/* What the real etcdutl and apiserver make of the administrators' binding and the alarms in a snapshot. */

const dir = mkdtempSync(join(tmpdir(), 'hf-edit-'))
const [whole, alarmed] = [join(dir, 'whole.db'), join(dir, 'alarmed.db')]
const rbac = ['--authorization-mode=RBAC']
let pki: ClusterPki
let former: string

const run = async (tool: string, ...words: string[]) =>
  execa(join(await folderOf(etcdRecipe(componentVersions(kubernetes.defaultVersion))), tool), words)

beforeAll(async () => {
  const store = openMemoryStore()
  pki = await ensureClusterPki(store, 'try')
  const { api, etcd, stop } = await startApi(dir, pki, rbac)
  try {
    former = await administratorsGroup({ api, store, cluster: 'try' })
    await run('etcdctl', `--endpoints=${etcd}`, 'snapshot', 'save', whole)
    const body = JSON.stringify({ action: 'ACTIVATE', memberID: '1', alarm: 'CORRUPT' })
    await fetch(`${etcd}/v3/maintenance/alarm`, { method: 'POST', body })
    await run('etcdctl', `--endpoints=${etcd}`, 'snapshot', 'save', alarmed)
  } finally {
    await stop()
  }
}, 600_000)
afterAll(() => rmSync(dir, { recursive: true, force: true }))

test('an apiserver that starts on an edited snapshot admits only the current group', async () => {
  const current = `${bindingName}:${'0'.repeat(16)}`
  await applyEdits(
    whole,
    await findEdits(whole, `/clusterrolebindings/${bindingName}`, groupPattern, current),
  )
  const restored = join(dir, 'restored')
  mkdirSync(restored)

  await run('etcdutl', 'snapshot', 'restore', whole, `--data-dir=${restored}/etcd`)
  const { api, stop } = await startApi(restored, pki, rbac)
  onTestFinished(stop)

  const admits = async (group: string) => {
    const spec = { groups: [group], resourceAttributes: { verb: 'list', resource: 'secrets' } }
    return (await api.create('/apis/authorization.k8s.io/v1/subjectaccessreviews', { spec })).status.allowed
  }
  expect([await admits(former), await admits(current)]).toEqual([false, true])
})

test('a CORRUPT alarm is found in a snapshot, and in the data that is restored from it', async () => {
  const alarmsIn = async (file: string) =>
    (await readContents(file, '/registry', parseProviders(undefined))).alarms

  await run('etcdutl', 'snapshot', 'restore', alarmed, `--data-dir=${dir}/alarmed`)

  expect(await alarmsIn(whole)).toEqual([])
  expect(await alarmsIn(alarmed)).toEqual(['CORRUPT'])
  expect(await alarmsIn(`${dir}/alarmed/member/snap/db`)).toEqual(['CORRUPT'])
})
