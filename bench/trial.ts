import { setTimeout as sleep } from 'node:timers/promises'
import { sandboxImage } from '../src/base/constants.ts'
import { timePodStart } from './fleet-clusters.ts'
import { type Measurement, median } from './measurement.ts'

/** Kubernetes is still removing the namespace of the last trial. */
const restMs = 10_000

/** What the trial adds to `validate`, in starts of a pod whose image is there. */
export const trial: Measurement = {
  name: 'trial',
  title: 'The `validate` smoke test',
  async run(bench) {
    await bench.ensureCluster()
    const validate = async (...flags: string[]) =>
      (await bench.holdfast(['validate', 'cluster', bench.cluster, ...flags])).seconds
    const spec = { terminationGracePeriodSeconds: 0, containers: [{ name: 'timed', image: sandboxImage }] }
    await validate('--wait', '3m')
    const starts: number[] = []
    const added: number[] = []
    for (let round = 0; round < bench.rounds; round += 1) {
      await sleep(restMs)
      const quick = await validate('--quick')
      starts.push(await timePodStart(bench, bench.cluster, spec))
      added.push((await validate()) - quick)
    }
    return [
      { name: 'pod startup time', unit: 's', values: starts, judged: 'median' },
      {
        name: 'extra time for `validate` compared with `--quick`',
        unit: 's',
        values: added,
        judged: 'median',
      },
      {
        name: 'extra time relative to pod startup time',
        unit: 'times',
        values: [median(added) / median(starts)],
        judged: 'median',
      },
    ]
  },
}
