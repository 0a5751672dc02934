import { join } from 'node:path'
import type { Bench, Figure, Measurement } from './measurement.ts'
import { type Size, standInApi } from './stand-in-api.ts'

interface Timed {
  recordSeconds: number
  compareSeconds: number
  megabytes: number
}

export const comparison: Measurement = {
  name: 'comparison',
  runsSource: true,
  title: 'Comparing applications with up to 500 Nodes and 20,000 pods',
  run: async (bench) => [
    ...(await measure(bench, { nodes: 50, pods: 2_000 })),
    ...(await measure(bench, { nodes: 500, pods: 20_000 })),
  ],
}

async function measure(bench: Bench, size: Size): Promise<Figure[]> {
  const kubeconfig = join(bench.folder, 'stand-in-kubeconfig')
  const close = await standInApi(size, kubeconfig)
  const script = join(import.meta.dirname, 'comparison-process.ts')
  const runs: Timed[] = []
  try {
    for (let round = 0; round < bench.rounds; round += 1)
      runs.push(
        JSON.parse((await bench.program([process.execPath, script, kubeconfig, `${size.pods}`])).stdout),
      )
  } finally {
    close()
  }
  const of = (name: string, field: keyof Timed): Figure => ({
    name: `${name}, ${size.nodes} Nodes`,
    unit: 's',
    values: runs.map((run) => run[field]),
    judged: 'median',
  })
  return [
    of('the baseline, once for each change', 'recordSeconds'),
    { ...of('a comparison after a drain', 'compareSeconds'), atMost: 3 },
    { ...of('peak memory', 'megabytes'), unit: 'MB', judged: 'worst', atMost: 200 },
  ]
}
