import { execFile, spawn } from 'node:child_process'
import { mkdir, open, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { taskNodeFlags } from '../src/agent/tasks/protocol.ts'
import { retry } from '../src/base/until.ts'
import { databaseIn } from '../src/kube/etcd/salvage/salvage.ts'
import { etcdBinaries, freePort, killChild } from '../test/e2e/support/etcd.ts'
import { filledMb, fillThrough, validate, withHostsCluster } from './hosts-cluster.ts'
import { inSeconds, type Measurement, ratio } from './measurement.ts'

export const diagnosis: Measurement = {
  name: 'diagnosis',
  title: '`host diagnose` on three masters',
  async run(bench) {
    await bench.deleteCluster()
    return withHostsCluster(
      bench,
      { role: 'node', spec: () => ({}) },
      async ({ masters: [first], operator }) => {
        const { ssh } = first
        const words = ['host', 'diagnose', `${ssh.user}@${ssh.address}`, `--identity=${ssh.identityFile}`]
        const [diagnoses, validations]: [number[], number[]] = [[], []]
        for (let round = 1; round <= bench.rounds; round += 1) {
          diagnoses.push((await operator.holdfast(words)).seconds)
          validations.push((await validate(operator)).seconds)
        }
        await fillThrough(first)
        const filled = await operator.holdfast(words)
        return [
          { name: '`host diagnose`', unit: 's', values: diagnoses, judged: 'median' },
          { name: '`validate --quick`', unit: 's', values: validations, judged: 'median' },
          ratio('ratio of the medians', diagnoses, validations, 2),
          inSeconds(`\`host diagnose\` with ${filledMb} MB in etcd`, [filled.seconds]),
        ]
      },
    )
  },
}

const sizeBytes = 1e9
const putsPerRequest = 100
const value = btoa(JSON.stringify({ data: 'x'.repeat(1_800) }))

/** @returns the number of objects */
async function fillEtcd(dataDir: string): Promise<number> {
  const [url, peerUrl] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`]
  const urls = [
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=${peerUrl}`,
  ]
  // Frequent snapshots let etcd delete old log files, as in a cluster of that size.
  const flags = [`--data-dir=${dataDir}`, '--snapshot-count=100', '--unsafe-no-fsync', ...urls]
  const etcd = spawn((await etcdBinaries()).etcd, flags, { stdio: 'ignore' })
  let count = 0
  try {
    await retry(async () => (await fetch(`${url}/health`)).json(), { timeoutMs: 60_000, everyMs: 200 })
    while ((await stat(databaseIn(dataDir))).size < sizeBytes) {
      const success = Array.from({ length: putsPerRequest }, () => ({
        request_put: { key: btoa(`/registry/configmaps/namespace-${count % 500}/object-${count++}`), value },
      }))
      const response = await fetch(`${url}/v3/kv/txn`, { method: 'POST', body: JSON.stringify({ success }) })
      const answer = await response.text()
      if (!response.ok) throw new Error(answer)
    }
    return count
  } finally {
    await killChild(etcd)
  }
}

const salvaging = `
import { findDamage } from '${new URL('../src/kube/etcd/salvage/damage.ts', import.meta.url)}'
import { salvage } from '${new URL('../src/kube/etcd/salvage/salvage.ts', import.meta.url)}'
if (!findDamage(process.argv[1])) throw new Error('the data is not damaged')
const { counts } = salvage(process.argv[1], process.argv[1] + '/result.db')
console.log(counts.configmaps, process.resourceUsage().maxRSS / 1000)`

export const salvageMemory: Measurement = {
  name: 'salvage',
  runsSource: true,
  title: 'Salvaging 1 GB of etcd data',
  runsOnce: true,
  async run({ folder }) {
    const dataDir = join(folder, 'salvage')
    await rm(dataDir, { recursive: true, force: true })
    await mkdir(dataDir, { recursive: true, mode: 0o700 })
    try {
      const written = await fillEtcd(dataDir)
      const file = await open(databaseIn(dataDir), 'r+')
      await file.write(Buffer.alloc(2 * 4096), 0, 2 * 4096, 0).finally(() => file.close())
      const beganMs = performance.now()
      const words = [...taskNodeFlags, '--input-type=module', '--eval', salvaging, dataDir]
      const { stdout } = await promisify(execFile)(process.execPath, words)
      const [found = Number.NaN, megabytes = Number.NaN] = stdout.split(' ').map(Number)
      return [
        { name: 'objects', unit: '', values: [written], judged: 'worst' },
        { name: 'objects lost', unit: '', values: [written - found], judged: 'worst', atMost: 0 },
        { name: 'time', unit: 's', values: [(performance.now() - beganMs) / 1000], judged: 'worst' },
        { name: 'peak memory', unit: 'MB', values: [megabytes], judged: 'worst', atMost: 500 },
      ]
    } finally {
      await rm(dataDir, { recursive: true, force: true })
    }
  },
}
