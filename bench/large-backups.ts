import { randomBytes } from 'node:crypto'
import { readdir, readFile, readlink, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { etcdFiles } from '../src/agent/etcd/client-pki.ts'
import { ports } from '../src/base/constants.ts'
import { mapLimit } from '../src/base/pool.ts'
import { retry } from '../src/base/until.ts'
import { fromKubeconfig } from '../src/kube/api/api.ts'
import { ignoreKubeReason } from '../src/kube/api/api-transport.ts'
import type { MemberStatus } from '../src/kube/etcd/view.ts'
import type { Backup } from '../src/state/backups/backup.ts'
import { type Bench, besidePeer, type Figure, inSeconds, type Measurement, median } from './measurement.ts'
import { withOwnSeconds } from './processor.ts'

const [smallMb, largeMb] = [100, 1_000]
const objectBytes = 750_000
const timeoutMs = 30 * 60_000

interface Sample {
  sizeMb: number
  backupSeconds: number
  agentMb: number
  backupCpuSeconds: number
  stockBackupSeconds: number
  stockRestoreSeconds: number
  openSeconds: number
  diffMb: number
  dataSeconds: number
  apiSeconds: number
  restoreSeconds: number
  restoreCpuSeconds: number
}

/** The same cluster with little and with much data. It is deleted at the end, because it would slow other measurements down. */
export const largeBackups: Measurement = {
  name: 'large-backups',
  title: 'Backups from 100 MB to 1 GB',
  runsOnce: true,
  async run(bench) {
    await bench.deleteCluster()
    const began = performance.now()
    await bench.ensureCluster()
    const upSeconds = (performance.now() - began) / 1000
    const samples: Sample[] = []
    for (const [fromMb, toMb] of [
      [0, smallMb],
      [smallMb, largeMb],
    ] as const) {
      await fill(bench, fromMb, toMb)
      samples.push(await measure(bench))
      bench.say(`up ${upSeconds.toFixed(1)} s; ${JSON.stringify(samples.at(-1))}`)
    }
    await bench.deleteCluster()
    return figuresOf(upSeconds, samples as [Sample, Sample])
  },
}

function figuresOf(upSeconds: number, [small, large]: [Sample, Sample]): Figure[] {
  const growth = (field: keyof Sample): number => large[field] / small[field]
  const ratio = (name: string, value: number, atMost: number): Figure => ({
    name,
    unit: 'times',
    values: [value],
    judged: 'worst',
    atMost,
  })
  const both = (name: string, unit: Figure['unit'], field: keyof Sample): Figure => ({
    name: `${name}, with 100 MB and with 1 GB`,
    unit,
    values: [small[field], large[field]],
    judged: 'worst',
  })
  const overSize = (name: string, field: keyof Sample): Figure =>
    ratio(`growth of ${name}, relative to size growth`, growth(field) / growth('sizeMb'), 1)
  // The garbage collector makes peaks differ by some percent.
  const flat = (name: string, field: keyof Sample): Figure => ratio(`growth of ${name}`, growth(field), 1.15)
  return [
    { name: '`up`', unit: 's', values: [upSeconds], judged: 'worst' },
    both('a verified, encrypted backup with etcd’s tools', 's', 'stockBackupSeconds'),
    both('restoring it on three masters with etcd’s tools', 's', 'stockRestoreSeconds'),
    both('`backup create`', 's', 'backupSeconds'),
    both('`etcd restore --no-backup` until the data is in place', 's', 'dataSeconds'),
    both('the same until the API responds', 's', 'apiSeconds'),
    both('the same until all masters are healthy', 's', 'restoreSeconds'),
    both('the first `backup kubectl`', 's', 'openSeconds'),
    both('peak memory of the agent’s largest process', 'MB', 'agentMb'),
    both('peak anonymous memory of `backup diff` and its servers', 'MB', 'diffMb'),
    inSeconds('CPU time of Holdfast’s processes in `backup create`, with 1 GB', [large.backupCpuSeconds]),
    inSeconds('CPU time of Holdfast’s processes in `etcd restore`, with 1 GB', [large.restoreCpuSeconds]),
    overSize('backup time', 'backupSeconds'),
    overSize('restore time', 'restoreSeconds'),
    overSize('snapshot load time', 'openSeconds'),
    flat('the agent’s memory', 'agentMb'),
    flat('the memory of `backup diff`', 'diffMb'),
    besidePeer('backup of 1 GB, relative to etcd’s tools', [large.backupSeconds], [large.stockBackupSeconds]),
    besidePeer(
      'restore of 1 GB until the data is in place, relative to etcd’s tools',
      [large.dataSeconds],
      [large.stockRestoreSeconds],
    ),
    ...[small, large].map((one) =>
      ratio(
        `restore of ${one === small ? '100 MB' : '1 GB'}, relative to \`up\` plus etcd’s tools`,
        one.restoreSeconds / (upSeconds + one.stockRestoreSeconds),
        2,
      ),
    ),
  ]
}

async function fill(bench: Bench, fromMb: number, toMb: number): Promise<void> {
  const [first = 0, last = 0] = [fromMb, toMb].map((mb) => Math.ceil((mb * 1e6) / objectBytes))
  const names = Array.from({ length: last - first }, (_, index) => `filling-${first + index}`)
  const api = await fromKubeconfig(join(bench.folder, 'kubeconfig'), { timeoutMs: 60_000 })
  const create = (name: string): Promise<unknown> =>
    api
      .create('/api/v1/namespaces/default/configmaps', {
        metadata: { name },
        binaryData: { filling: randomBytes(objectBytes).toString('base64') },
      })
      .then(() => {}, ignoreKubeReason('AlreadyExists'))
  // On a busy host, so much data makes an apiserver miss a health check now and then.
  await mapLimit(names, 2, (name) =>
    retry(() => create(name), { timeoutMs: 5 * 60_000, everyMs: 2_000 }),
  ).finally(api.close)
}

async function measure(bench: Bench): Promise<Sample> {
  const { cluster } = bench
  await bench.holdfast(['validate', 'cluster', cluster, '--quick', '--wait', '10m'], { timeoutMs })
  // In turns, because the first one may have to read the member's data from the disk.
  const [first, stock, second] = [await backUp(bench), await withEtcdTools(bench), await backUp(bench)]
  const { id, sizeBytes } = second.backup
  return {
    sizeMb: sizeBytes / 1e6,
    backupSeconds: median([first.seconds, second.seconds]),
    backupCpuSeconds: median([first.ownSeconds, second.ownSeconds]),
    agentMb: Math.max(first.agentMb, second.agentMb),
    ...stock,
    ...(await openAndDiff(bench, id)),
    ...(await restore(bench, id)),
  }
}

async function backUp(
  bench: Bench,
): Promise<{ backup: Backup; seconds: number; ownSeconds: number; agentMb: number }> {
  const words = ['backup', 'create', bench.cluster, '-o', 'json']
  const taking = withOwnSeconds(() => bench.holdfast(words, { timeoutMs }))
  // Machines share this host's kernel, so their processes are in its /proc. Backups run in a process of their own.
  const agentMb = await peakMb(taking, 'VmHWM', Math.max, async (pid) =>
    (await readProc(pid, 'cmdline')).includes('agent.cjs\0backup'),
  )
  const { stdout, seconds, ownSeconds } = await taking
  return { backup: (JSON.parse(stdout) as [Backup])[0], seconds, ownSeconds, agentMb }
}

const etcdctl = [
  `etcdctl --endpoints=https://127.0.0.1:${ports.etcd.main.client}`,
  `--cacert=${etcdFiles.ca} --cert=${etcdFiles.clientCert} --key=${etcdFiles.clientKey}`,
].join(' ')
const cipher = 'openssl enc -chacha20 -pbkdf2 -pass pass:bench'
const save = `${etcdctl} snapshot save db
${cipher} -in db | tee stored | sha256sum >sum
sync stored`

/** Holdfast's steps with etcd's own programs, and openssl. The machines have no zstd, so nothing is compressed. */
const stockScripts = {
  backUp: `${etcdctl} --command-timeout=30m endpoint hashkv
${save}
etcdutl snapshot status db
etcdutl snapshot restore db --data-dir=data
etcdutl hashkv data/member/snap/db
rm -r db data`,
  fetch: `${save}; rm db`,
  restore: `sha256sum --check sum <stored
${cipher} -d -in stored -out db
etcdutl snapshot restore db --data-dir=data
sync --file-system data`,
}

/** @throws Error while a member is too busy to respond */
async function mainMembers(bench: Bench): Promise<MemberStatus[]> {
  const { stdout } = await bench.holdfast(['etcd', 'status', bench.cluster, '-o', 'json'])
  const members = (JSON.parse(stdout) as MemberStatus[]).filter(({ etcd }) => etcd === 'main')
  if (members.some(({ machine }) => !machine)) throw new Error('an etcd member does not respond')
  return members
}

/** The backup is taken on a follower. All masters restore at the same time, each from a copy that it already has. */
async function withEtcdTools(
  bench: Bench,
): Promise<Pick<Sample, 'stockBackupSeconds' | 'stockRestoreSeconds'>> {
  if (bench.isRival) return { stockBackupSeconds: Number.NaN, stockRestoreSeconds: Number.NaN }
  const members = await retry(() => mainMembers(bench), { timeoutMs: 120_000, everyMs: 2_000 })
  const follower = members.filter(({ state }) => state === 'follower').slice(0, 1)
  const folder = '/var/lib/holdfast/bench'
  async function secondsOn(some: readonly MemberStatus[], script: string): Promise<number> {
    const words = ['--', 'sh', '-ec', `mkdir -p ${folder}; cd ${folder}; ${script}`]
    const runs = some.map(({ machine = '' }) =>
      bench.holdfast(['shell', '--cluster', bench.cluster, machine, ...words], { timeoutMs }),
    )
    return Math.max(...(await Promise.all(runs)).map(({ seconds }) => seconds))
  }
  const withoutShell = async (some: readonly MemberStatus[], script: string): Promise<number> =>
    (await secondsOn(some, script)) - (await secondsOn(some, 'true'))
  const stockBackupSeconds = await withoutShell(follower, stockScripts.backUp)
  for (const member of members) if (!follower.includes(member)) await secondsOn([member], stockScripts.fetch)
  const stockRestoreSeconds = await withoutShell(members, stockScripts.restore)
  await secondsOn(members, `rm -r ${folder}`)
  return { stockBackupSeconds, stockRestoreSeconds }
}

/** etcd maps its file, and the kernel takes those pages back as it needs them. So only anonymous memory counts. */
async function openAndDiff(bench: Bench, id: string): Promise<Pick<Sample, 'openSeconds' | 'diffMb'>> {
  const backup = (...words: string[]) =>
    bench.holdfast(['--cluster', bench.cluster, 'backup', ...words], { timeoutMs })
  const open = join(bench.folder, 'home/open')
  const { seconds } = await backup('kubectl', id, '--', 'get', 'namespace', 'default')
  const diffing = backup('diff', id, '--namespace=kube-system')
  const isPart = async (pid: string): Promise<boolean> =>
    (await readlink(`/proc/${pid}/cwd`).catch(() => '')).startsWith(open) ||
    (await readProc(pid, 'cmdline')).includes(`diff\0${id}`)
  const diffMb = await peakMb(diffing, 'RssAnon', (one, other) => one + other, isPart)
  await diffing
  // Its servers end with it.
  await rm(open, { recursive: true })
  return { openSeconds: seconds, diffMb }
}

/** The command ends later, after it has backed up the restored data. Its CPU time includes that. */
async function restore(
  bench: Bench,
  id: string,
): Promise<Pick<Sample, 'dataSeconds' | 'apiSeconds' | 'restoreSeconds' | 'restoreCpuSeconds'>> {
  const words = ['etcd', 'restore', id, '--cluster', bench.cluster, '--no-backup', '--yes']
  const { stderr, secondsUntil, ownSeconds } = await withOwnSeconds(() =>
    bench.holdfast(words, { timeoutMs }),
  )
  bench.say(stderr)
  return {
    dataSeconds: secondsUntil('Wait for the API'),
    apiSeconds: secondsUntil('Wait for the cluster'),
    restoreSeconds: secondsUntil('is ready again'),
    restoreCpuSeconds: ownSeconds,
  }
}

const readProc = (pid: string, name: string): Promise<string> =>
  readFile(`/proc/${pid}/${name}`, 'utf8').catch(() => '')

/** The highest value of a field in /proc/PID/status while `work` lasts. `combine` joins those of several processes. */
async function peakMb(
  work: Promise<unknown>,
  field: string,
  combine: (one: number, other: number) => number,
  counts: (pid: string) => Promise<boolean>,
): Promise<number> {
  let isDone = false
  void Promise.allSettled([work]).then(() => {
    isDone = true
  })
  let peakKb = 0
  for (; !isDone; await sleep(250)) {
    let nowKb = 0
    for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
      if (!(await counts(pid))) continue
      const [, kb = 0] = new RegExp(`${field}:\\s*(\\d+)`).exec(await readProc(pid, 'status')) ?? []
      nowKb = combine(nowKb, Number(kb))
    }
    peakKb = Math.max(peakKb, nowKb)
  }
  return peakKb / 1000
}
