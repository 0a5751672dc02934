/**
 * `write-fixtures.ts [COMMIT…]`: creates a real cluster with each old release and copies what it stored to
 * test/fixtures/COMMIT. Needs root. Nothing is edited: the cluster lives in a folder whose name says nothing about this host.
 */
import { existsSync, globSync } from 'node:fs'
import { copyFile, mkdir, rm, symlink, writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { execa } from 'execa'
import { homeFolders } from '../src/base/system/home.ts'
import { sampleRecords, writeRecords } from './fixture-records.ts'
import { exportOf, installOldRelease, type OldCommit, type OldRelease, oldReleases } from './old-release.ts'

const base = '/tmp/holdfast-fixtures'
const home = join(base, 'home')
const cluster = 'fixture'
const env = {
  HOLDFAST_HOME: home,
  HOLDFAST_CACHE: join(base, 'cache'),
  HOLDFAST_STATE_STORE: '',
  KUBECONFIG: join(base, 'kubeconfig'),
}

/** The text files of a home. Snapshots and disks are left out. */
const records = [
  `store/${cluster}/**/*.*`,
  'store/.holdfast/floor',
  `local/clusters/${cluster}/{cluster.json,machines/*/machine.json,volumes/*.json}`,
  'backups/*/*/*.{json,state,state.age}',
  'backup.{key,pub}',
  'credentials/*/*.json',
]

const settings = `  kubelet: { maxPods: 200 }
  kubeProxy: { metricsBindAddress: '0.0.0.0:10249' }
  sysctls: { net.core.somaxconn: 4096 }
  files: [{ path: /etc/motd, content: hello }]
`

async function copyFromHome(patterns: string[], target: string): Promise<void> {
  for (const path of globSync(patterns, { cwd: home })) {
    await mkdir(dirname(join(target, 'home', path)), { recursive: true })
    await copyFile(join(home, path), join(target, 'home', path)).catch((error: unknown) => {
      // Locks and join tokens come and go.
      if (existsSync(join(home, path))) throw error
    })
  }
}

async function writeCluster(commit: OldCommit, { folder }: OldRelease, target: string): Promise<void> {
  const holdfast = async (...words: string[]): Promise<string> =>
    (await execa(join(folder, 'holdfast'), words, { env, stripFinalNewline: false })).stdout
  try {
    const shape = [cluster, '--masters', '1', '--workers', '1', '--zones', 'a', '--egress', 'none']
    const hasSettings = !['a016404', 'dd27bbd'].includes(commit)
    if (hasSettings) {
      const declaration = await holdfast('create', 'cluster', ...shape, '--dry-run', '--output', 'yaml')
      const file = join(base, 'cluster.yaml')
      await writeFile(file, declaration.replace(/^spec:\n/m, `$&${settings}`))
      await holdfast('create', '-f', file)
    }
    let isUp = false
    const up = holdfast('up', ...(hasSettings ? [cluster] : shape))
    const end = () => (isUp = true)
    up.then(end, end)
    // A worker's token exists only until it has joined.
    for (; !isUp; await sleep(200)) await copyFromHome([`store/${cluster}/join/*.json`], target)
    await up
    if (commit !== 'a016404') await holdfast('etcd', 'backup', 'now', cluster)
    await copyFromHome(records, target)
    const [machine = ''] = globSync(`local/clusters/${cluster}/machines/master-*`, { cwd: home })
    const onMaster = {
      'identity.json': '/etc/holdfast/identity.json',
      'stamp-main.json': '/var/lib/holdfast/volumes/main/holdfast.json',
      'stamp-events.json': '/var/lib/holdfast/volumes/events/holdfast.json',
      ...(hasSettings ? { 'settings.json': '/var/lib/holdfast/settings.json' } : {}),
    }
    await mkdir(join(target, 'master'))
    for (const [name, path] of Object.entries(onMaster))
      await writeFile(
        join(target, 'master', name),
        await holdfast('shell', basename(machine), '--', 'cat', path),
      )
  } finally {
    await holdfast('delete', 'cluster', cluster, '--yes')
  }
}

/** Records that need AWS or many minutes come from the release's own functions, for the same cluster. */
async function writeOthers({ folder }: OldRelease, target: string): Promise<void> {
  const load = (name: string) => exportOf(folder, name)
  const store = (await load('openFileStore'))(join(target, 'home', 'store'))
  const { declaration } = await (await load('readDeclared'))(store, cluster)
  const master = declaration.groups.find(({ spec }: { spec: { role: string } }) => spec.role === 'master')
  const [agentSha256, nodeSha256] = ['a'.repeat(64), 'b'.repeat(64)]
  const script = (await load('userDataScript'))({
    userData: (await load('userDataFor'))(declaration, master, agentSha256),
    ...{ agentSha256, nodeSha256, region: 'us-east-1', bucket: 'state', prefix: 'clusters' },
    archive: 'machine.sha256',
    endpoint: { address: 'api.example.com', port: 443 },
  })
  await writeFile(join(target, 'aws-user-data.txt'), script)
  const { ca, frontProxyCa, etcdCa } = await (await load('ensureClusterPki'))(store, cluster)
  const rotation = await (await load('newRotation'))({
    ca,
    'front-proxy-ca': frontProxyCa,
    'etcd-ca': etcdCa,
  })
  await writeFile(join(target, 'rotation.json'), JSON.stringify(rotation))
}

const known = Object.keys(oldReleases) as OldCommit[]
const named = process.argv.slice(2)
if (named.some((name) => !Object.hasOwn(oldReleases, name)))
  throw new Error(`Choose from: ${known.join(', ')}`)
for (const commit of known.filter((one) => named.length === 0 || named.includes(one))) {
  const target = join(import.meta.dirname, '..', 'test', 'fixtures', commit)
  // Fails if it exists: it may be another user's, or have the machines of a run that was killed.
  await mkdir(base, { mode: 0o700 })
  const release = await installOldRelease(commit, join(base, commit), homeFolders(process.env, homedir).cache)
  await symlink(release.cache, env.HOLDFAST_CACHE)
  await rm(target, { recursive: true, force: true })
  await writeCluster(commit, release, target)
  if (commit !== 'a016404') await writeOthers(release, target)
  if (sampleRecords[commit]) await writeRecords(commit, release.folder, target)
  await rm(base, { recursive: true })
  console.log(`Wrote ${target}`)
}
