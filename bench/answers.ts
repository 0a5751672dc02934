import { ports } from '../src/base/constants.ts'
import { resolveHome } from '../src/base/system/home.ts'
import { cachedKubectl } from '../src/operations/access/kubectl.ts'
import { mastersOf } from './masters.ts'
import { besidePeer, inSeconds, type Measurement } from './measurement.ts'

/** The kinds that `validate --quick` reads. */
const validated = [
  'nodes,namespaces,pods,services,endpointslices,deployments,daemonsets,leases',
  'persistentvolumes,persistentvolumeclaims,clusterroles,clusterrolebindings,apiservices',
  'customresourcedefinitions,validatingwebhookconfigurations,mutatingwebhookconfigurations',
].join()

/** How long a user waits for an answer of the released executable, from its start to its end. The commands take turns. */
export const answers: Measurement = {
  name: 'answers',
  title: 'CLI response time vs. kubectl',
  async run(bench) {
    await bench.ensureCluster()
    const [holdfast, kubectl] = [bench.executable, await cachedKubectl(resolveHome())]
    const timed = (name: string, ...commands: string[][]) => ({ name, commands, values: [] as number[] })
    const readiness = (await mastersOf(bench)).map(({ address }) => [
      ...[kubectl, `--server=https://${address}:${ports.apiserver}`],
      ...['get', '--raw=/readyz'],
    ])
    const pairs = [
      [
        timed('`get machines`', [holdfast, 'get', 'machines', bench.cluster]),
        timed('`kubectl get nodes`', [kubectl, 'get', 'nodes']),
      ],
      [
        timed('`validate --quick`', [holdfast, 'validate', 'cluster', bench.cluster, '--quick']),
        timed(
          'kubectl, for the same objects and each master’s `/readyz`',
          [kubectl, 'get', validated, '--all-namespaces', '--output=json'],
          ...readiness,
        ),
      ],
    ] as const
    // The first round fills the caches.
    for (let round = 0; round <= bench.rounds; round += 1)
      for (const { commands, values } of pairs.flat()) {
        let seconds = 0
        for (const command of commands) seconds += (await bench.program(command)).seconds
        if (round > 0) values.push(seconds)
      }
    return pairs.flatMap(([ours, theirs]) => [
      ...[ours, theirs].map(({ name, values }) => inSeconds(name, values)),
      besidePeer(`${ours.name} vs. kubectl, ratio of the medians`, ours.values, theirs.values),
    ])
  },
}
