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
import { type Bench, type Figure, type Measurement, median } from './measurement.ts'

const [smallMb, largeMb] = [100, 1_000]
const objectBytes = 750_000
const timeoutMs = 30 * 60_000

interface Sample {
  sizeMb: number
  backupSeconds: number
  agentMb: number
  saveSeconds: number
  etcdutlSeconds: number
  openSeconds: number
  diffMb: number
  apiSeconds: number
  restoreSeconds: number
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
    both('`etcdctl snapshot save`', 's', 'saveSeconds'),
    both('`etcdutl snapshot restore`', 's', 'etcdutlSeconds'),
    both('`backup create`', 's', 'backupSeconds'),
    both('`etcd restore --no-backup` until the API responds', 's', 'apiSeconds'),
    both('the same until all masters are healthy', 's', 'restoreSeconds'),
    both('the first `backup kubectl`', 's', 'openSeconds'),
    both('peak memory of the agent’s largest process', 'MB', 'agentMb'),
    both('peak anonymous memory of `backup diff` and its servers', 'MB', 'diffMb'),
    overSize('backup time', 'backupSeconds'),
    overSize('restore time', 'restoreSeconds'),
    overSize('snapshot load time', 'openSeconds'),
    flat('the agent’s memory', 'agentMb'),
    flat('the memory of `backup diff`', 'diffMb'),
    ratio(
      'backup of 1 GB, relative to `snapshot save` plus `snapshot restore`',
      large.backupSeconds / (large.saveSeconds + large.etcdutlSeconds),
      1.7,
    ),
    ...[small, large].map((one) =>
      ratio(
        `restore of ${one === small ? '100 MB' : '1 GB'}, relative to \`up\` plus \`etcdutl snapshot restore\``,
        one.restoreSeconds / (upSeconds + one.etcdutlSeconds),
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
  const [first, stock, second] = [await backUp(bench), await saveAndRestore(bench), await backUp(bench)]
  const { id, sizeBytes } = second.backup
  return {
    sizeMb: sizeBytes / 1e6,
    backupSeconds: median([first.seconds, second.seconds]),
    agentMb: Math.max(first.agentMb, second.agentMb),
    ...stock,
    ...(await openAndDiff(bench, id)),
    ...(await restore(bench, id)),
  }
}

async function backUp(bench: Bench): Promise<{ backup: Backup; seconds: number; agentMb: number }> {
  const taking = bench.holdfast(['backup', 'create', bench.cluster, '-o', 'json'], { timeoutMs })
  // Machines share this host's kernel, so their processes are in its /proc. Backups run in a process of their own.
  const agentMb = await peakMb(taking, 'VmHWM', Math.max, async (pid) =>
    (await readProc(pid, 'cmdline')).includes('agent.cjs\0backup'),
  )
  const { stdout, seconds } = await taking
  return { backup: (JSON.parse(stdout) as [Backup])[0], seconds, agentMb }
}

/** etcd's own programs, on a follower. */
async function saveAndRestore(bench: Bench): Promise<Pick<Sample, 'saveSeconds' | 'etcdutlSeconds'>> {
  const { stdout } = await bench.holdfast(['etcd', 'status', bench.cluster, '-o', 'json'])
  const { machine = '' } =
    (JSON.parse(stdout) as MemberStatus[]).find(
      ({ etcd, state }) => etcd === 'main' && state === 'follower',
    ) ?? {}
  const secondsOf = async (...words: string[]): Promise<number> =>
    (await bench.holdfast(['shell', '--cluster', bench.cluster, machine, '--', ...words], { timeoutMs }))
      .seconds
  const [file, folder] = ['/var/lib/holdfast/bench.db', '/var/lib/holdfast/bench']
  const connection = [
    `--endpoints=https://127.0.0.1:${ports.etcd.main.client}`,
    ...[`--cacert=${etcdFiles.ca}`, `--cert=${etcdFiles.clientCert}`, `--key=${etcdFiles.clientKey}`],
  ]
  const shellSeconds = await secondsOf('true')
  const saveSeconds = (await secondsOf('etcdctl', ...connection, 'snapshot', 'save', file)) - shellSeconds
  const etcdutlSeconds =
    (await secondsOf('etcdutl', 'snapshot', 'restore', file, `--data-dir=${folder}`)) - shellSeconds
  await secondsOf('rm', '-r', file, folder)
  return { saveSeconds, etcdutlSeconds }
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

/** The command ends later, after it has backed up the restored data. */
async function restore(bench: Bench, id: string): Promise<Pick<Sample, 'apiSeconds' | 'restoreSeconds'>> {
  const words = ['etcd', 'restore', id, '--cluster', bench.cluster, '--no-backup', '--yes']
  const { stderr, secondsUntil } = await bench.holdfast(words, { timeoutMs })
  bench.say(stderr)
  return { apiSeconds: secondsUntil('Wait for the cluster'), restoreSeconds: secondsUntil('is ready again') }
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
