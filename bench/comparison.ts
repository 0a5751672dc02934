import { join } from 'node:path'
import type { Measurement } from './measurement.ts'
import { standInApi } from './stand-in-api.ts'

interface Timed {
  recordSeconds: number
  compareSeconds: number
  megabytes: number
}

export const comparison: Measurement = {
  name: 'comparison',
  runsSource: true,
  title: 'Comparing applications with 500 Nodes and 20,000 pods',
  async run(bench) {
    const kubeconfig = join(bench.folder, 'stand-in-kubeconfig')
    const close = await standInApi({ nodes: 500, pods: 20_000 }, kubeconfig)
    const runs: Timed[] = []
    try {
      for (let round = 0; round < bench.rounds; round += 1) {
        const command = [process.execPath, join(import.meta.dirname, 'comparison-process.ts'), kubeconfig]
        runs.push(JSON.parse((await bench.program(command)).stdout))
      }
    } finally {
      close()
    }
    const of = (field: keyof Timed): number[] => runs.map((run) => run[field])
    return [
      {
        name: 'the baseline, once for each change',
        unit: 's',
        values: of('recordSeconds'),
        judged: 'median',
      },
      {
        name: 'a comparison after a drain',
        unit: 's',
        values: of('compareSeconds'),
        judged: 'median',
        atMost: 3,
      },
      { name: 'peak memory', unit: 'MB', values: of('megabytes'), judged: 'worst', atMost: 200 },
    ]
  },
}
