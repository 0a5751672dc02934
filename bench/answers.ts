import { resolveHome } from '../src/base/system/home.ts'
import { cachedKubectl } from '../src/operations/access/kubectl.ts'
import { type Figure, type Measurement, ratio } from './measurement.ts'

/** How long a user waits for an answer of the released executable, from its start to its end. The commands take turns. */
export const answers: Measurement = {
  name: 'answers',
  title: 'CLI response time vs. kubectl',
  async run(bench) {
    await bench.ensureCluster()
    const holdfast = bench.executable
    const timed = (name: string, command: string[], atMost?: number) => ({
      name,
      command,
      atMost,
      values: [] as number[],
    })
    const kubectl = timed('`kubectl get nodes`', [await cachedKubectl(resolveHome()), 'get', 'nodes'])
    const ours = [
      timed('`get machines`', [holdfast, 'get', 'machines', bench.cluster], 4),
      timed('`validate --quick`', [holdfast, 'validate', 'cluster', bench.cluster, '--quick'], 4),
    ]
    // The first round fills the caches.
    for (let round = 0; round <= bench.rounds; round += 1)
      for (const { command, values } of [kubectl, ...ours]) {
        const { seconds } = await bench.program(command)
        if (round > 0) values.push(seconds)
      }
    return [
      ...[kubectl, ...ours].map(
        ({ name, values }): Figure => ({ name, unit: 's', values, judged: 'median' }),
      ),
      ...ours.map(
        ({ name, values, atMost }): Figure =>
          ratio(`${name} vs. kubectl, ratio of the medians`, values, kubectl.values, atMost),
      ),
    ]
  },
}
