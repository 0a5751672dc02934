import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { Inspection } from '../src/features/inspect/report.ts'
import { type Bench, type Measurement, ratio } from './measurement.ts'
import { type Size, standInApi } from './stand-in-api.ts'

/** The exit codes of a report. */
const reported = [0, 3, 5]

/** The two commands take turns, so that a busy host slows both. */
export const inspect: Measurement = {
  name: 'inspect',
  title: '`inspect` vs. `validate --quick`',
  async run(bench) {
    await bench.ensureCluster()
    const [ours, theirs]: [number[], number[]] = [[], []]
    for (let round = 0; round < bench.rounds; round += 1) {
      const { exitCode, stderr, seconds } = await bench.holdfast(['inspect'], { mayFail: true })
      if (!reported.includes(exitCode)) throw new Error(`inspect ended with ${exitCode}: ${stderr}`)
      ours.push(seconds)
      theirs.push((await bench.holdfast(['validate', 'cluster', bench.cluster, '--quick'])).seconds)
    }
    return [
      { name: '`holdfast inspect`', unit: 's', values: ours, judged: 'median' },
      { name: '`holdfast validate cluster --quick`', unit: 's', values: theirs, judged: 'median' },
      ratio('ratio of the medians', ours, theirs),
    ]
  },
}

export const inspectLarge: Measurement = {
  name: 'inspect-large',
  title: '`inspect` with 500 Nodes and 20,000 pods',
  async run(bench) {
    const small = await measure(bench, { nodes: 50, pods: 2_000 })
    const large = await measure(bench, { nodes: 500, pods: 20_000 })
    const without = await measure(bench, { nodes: 500, pods: 20_000 }, '--no-applications')
    return [
      { name: 'time at 10% scale', unit: 's', values: small.seconds, judged: 'median' },
      { name: 'time at full scale', unit: 's', values: large.seconds, judged: 'median' },
      ratio('time at full scale vs. 10% scale', large.seconds, small.seconds, 10),
      ratio('time at full scale vs. `--no-applications`', large.seconds, without.seconds, 2),
      { name: 'peak memory at 10% scale', unit: 'MB', values: small.megabytes, judged: 'worst' },
      {
        name: 'peak memory at full scale',
        unit: 'MB',
        values: large.megabytes,
        judged: 'worst',
        atMost: 300,
      },
    ]
  },
}

async function measure(
  bench: Bench,
  size: Size,
  ...flags: string[]
): Promise<{ seconds: number[]; megabytes: number[] }> {
  const kubeconfig = join(bench.folder, 'stand-in-kubeconfig')
  const close = await standInApi(size, kubeconfig)
  const found = { seconds: [] as number[], megabytes: [] as number[] }
  try {
    for (let round = 0; round < bench.rounds; round += 1) {
      const startedMs = performance.now()
      const child = bench.start(['inspect', '--kubeconfig', kubeconfig, '--output', 'json', ...flags])
      let kilobytes = Number.NaN
      const timer = setInterval(async () => {
        const status = await readFile(`/proc/${child.pid}/status`, 'utf8').catch(() => '')
        kilobytes = Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1] ?? kilobytes)
      }, 20)
      const [output] = await Promise.all([text(child.stdout), once(child, 'close')]).finally(() =>
        clearInterval(timer),
      )
      found.seconds.push((performance.now() - startedMs) / 1000)
      found.megabytes.push(kilobytes / 1000)
      const { nodes, findings = [], applications }: Partial<Inspection> = JSON.parse(output)
      if (
        applications?.unseen.length ||
        nodes?.length !== size.nodes ||
        findings.some(({ check }) => check === 'access')
      )
        throw new Error(`inspect did not read everything: ${output.slice(0, 1500)}`)
    }
  } finally {
    close()
  }
  return found
}
