import { spawn } from 'node:child_process'
import { randomBytes, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { link, mkdir, readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { etcdRecipe } from '../src/assets/catalog.ts'
import { obtain } from '../src/assets/recipe.ts'
import { assetContext } from '../src/assets/resolve.ts'
import { componentVersions } from '../src/assets/versions.ts'
import { kubernetes } from '../src/base/constants.ts'
import { messageOf } from '../src/base/errors.ts'
import { silent } from '../src/base/events.ts'
import { partsOf } from '../src/base/exec/local.ts'
import { resolveHome } from '../src/base/system/home.ts'
import { untilClear } from '../src/base/until.ts'
import { closeFolder } from '../src/features/snapshots/open/folder.ts'
import { freePorts } from '../src/features/snapshots/open/open.ts'
import { indexFormat, indexSnapshot } from '../src/kube/etcd/snapshot-index.ts'
import { backupFolder } from '../src/state/backups/folder.ts'
import { encryptSnapshot, keepDraft } from '../src/state/backups/keep.ts'
import { backupPublicKey } from '../src/state/backups/operator-key.ts'
import { openMemoryStore } from '../src/state/store/memory.ts'
import { sampleBackup } from '../test/state/backups/sample.ts'
import { type Bench, type Measurement, median } from './measurement.ts'

const [backupCount, objectCount, objectBytes] = [40, 20_000, 9_000]
const putsPerTransaction = 100

/** Needs no cluster. It searches for an object that no backup has, which is the worst case. */
export const findBackup: Measurement = {
  name: 'find-backup',
  title: 'Finding a backup among 40, each with 20,000 objects',
  async run(bench) {
    const [folder, home] = [join(bench.folder, 'find-backup'), join(bench.folder, 'home')]
    const on = (cluster: string): string[] => [`--name=${cluster}`, `--state=file://${folder}/state`]
    async function search(cluster: string): Promise<number> {
      const words = ['backup', 'restore', ...on(cluster), '--namespace=shop', '--object=cm/absent']
      const { stderr, seconds } = await bench.holdfast(words, { mayFail: true })
      if (!stderr.includes(`No backup of ${cluster} has`)) throw new Error(`the search failed: ${stderr}`)
      return seconds
    }
    async function close(): Promise<void> {
      for (const name of await readdir(join(home, 'open')).catch(() => []))
        if (name !== 'lock') await closeFolder(join(home, 'open', name))
    }
    async function clean(): Promise<void> {
      await close()
      for (const path of [folder, join(home, 'backups/indexed'), join(home, 'backups/unindexed')])
        await rm(path, { recursive: true, force: true })
    }
    await clean()
    await mkdir(folder)
    try {
      const file = await saveSnapshot(bench, folder)
      const indexes = { indexed: indexFormat.write(await indexSnapshot(file)), unindexed: undefined }
      for (const [cluster, index] of Object.entries(indexes)) {
        await bench.holdfast(['create', 'cluster', ...on(cluster), '--cloud=local'])
        await addBackups(home, cluster, file, index)
      }
      const [opening, finding]: [number[], number[]] = [[], []]
      for (let round = 0; round < bench.rounds; round += 1) {
        const words = ['backup', 'kubectl', 'latest', ...on('indexed'), '--', 'get', 'namespace', 'shop']
        opening.push((await bench.holdfast(words)).seconds)
        await close()
        finding.push(await search('indexed'))
      }
      const ratio = median(finding) / median(opening)
      return [
        { name: 'snapshot size', unit: 'MB', values: [(await stat(file)).size / 1e6], judged: 'median' },
        { name: 'opening one backup', unit: 's', values: opening, judged: 'median' },
        { name: 'searching all backups', unit: 's', values: finding, judged: 'median' },
        { name: 'ratio of the medians', unit: 'times', values: [ratio], judged: 'median', atMost: 3 },
        {
          name: 'searching without indexes',
          unit: 's',
          values: [await search('unindexed')],
          judged: 'median',
        },
      ]
    } finally {
      await clean()
    }
  },
}

/** The backups share one file, to save disk space. */
async function addBackups(dir: string, cluster: string, file: string, snapshotIndex: string | undefined) {
  const { pem } = await backupPublicKey({ dir })
  const keeper = { backups: backupFolder({ dir }), store: openMemoryStore(), publicPems: [pem] }
  const draft = await encryptSnapshot(keeper, cluster, partsOf(file), `${file}.age`)
  const about = { cluster, sha256: draft.checksums.plain, sizeBytes: (await stat(file)).size }
  for (let hours = 1; hours <= backupCount; hours += 1) {
    await link(draft.file, `${file}.link`)
    const backup = sampleBackup(new Date(Date.now() - hours * 3_600_000), about)
    await keepDraft(keeper, { ...backup, snapshotIndex }, { ...draft, file: `${file}.link` })
  }
}

function put(kind: string, metadata: { name: string; namespace?: string }, rest = {}) {
  const key = join('/registry', `${kind.toLowerCase()}s`, metadata.namespace ?? '', metadata.name)
  const object = { apiVersion: 'v1', kind, metadata: { ...metadata, uid: randomUUID() }, ...rest }
  return { request_put: { key: btoa(key), value: btoa(JSON.stringify(object)) } }
}

async function saveSnapshot(bench: Bench, folder: string): Promise<string> {
  const context = await assetContext({ cache: resolveHome(process.env).cache, report: silent })
  const { dir } = await obtain(etcdRecipe(componentVersions(kubernetes.defaultVersion)), context)
  const url = `http://127.0.0.1:${(await freePorts()).etcdPort}`
  const flags = [
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    '--listen-peer-urls=unix://peers:0',
  ]
  const etcd = spawn(join(dir, 'etcd'), [...flags, '--unsafe-no-fsync'], { cwd: folder, stdio: 'ignore' })
  const closed = once(etcd, 'close')
  async function commit(success: object[]): Promise<undefined> {
    const response = await fetch(`${url}/v3/kv/txn`, { method: 'POST', body: JSON.stringify({ success }) })
    const text = await response.text()
    if (!response.ok) throw new Error(text)
  }
  try {
    await untilClear(() => commit([]).catch(messageOf), { timeoutMs: 60_000, everyMs: 100 })
    await commit(['kube-system', 'shop'].map((name) => put('Namespace', { name })))
    const data = { filling: randomBytes(objectBytes / 2).toString('hex') }
    for (let first = 0; first < objectCount; first += putsPerTransaction)
      await commit(
        Array.from({ length: putsPerTransaction }, (_, at) =>
          put('ConfigMap', { name: `map-${first + at}`, namespace: 'shop' }, { data }),
        ),
      )
    const file = join(folder, 'snapshot.db')
    await bench.program([join(dir, 'etcdctl'), `--endpoints=${url}`, 'snapshot', 'save', file])
    return file
  } finally {
    etcd.kill('SIGKILL')
    await closed
  }
}
