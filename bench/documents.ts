import { type Comparison, renderChart } from './chart.ts'
import { judgedValue } from './measurement.ts'
import { type BenchResults, renderResults } from './table.ts'

/** The files in docs/ that show the results, by path. */
export function resultDocuments(results: BenchResults): Record<string, string> {
  /** NaN if it was not measured. */
  const figureOf = (section: string, start: string): number => {
    const { figures = [] } = results.sections.find(({ name }) => name === section) ?? {}
    const figure = figures.find(({ name }) => name.startsWith(start))
    return figure ? judgedValue(figure) : Number.NaN
  }
  const compare = (label: string, section: string, ours = 'Holdfast', theirs = 'kubeadm'): Comparison => ({
    label,
    holdfast: figureOf(section, ours),
    kubeadm: figureOf(section, theirs),
  })
  return {
    'measurements.md': summary((section, start, digits = 0) => figureOf(section, start).toFixed(digits)),
    'measurements.svg': renderChart([
      compare('Create a cluster', 'bring-up', '`holdfast up`', 'plain kubeadm'),
      compare('Replace a master', 'replacement'),
      compare('Fail over to a spare', 'hosts-healing'),
      compare('Upgrade', 'upgrade'),
      compare('Go from one master to three', 'conversion'),
    ]),
    'contributing/results.md': renderResults(results),
  }
}

const summary = (show: (section: string, start: string, digits?: number) => string): string => `# Measurements

<!-- Written by \`npm run bench\`. The text is in bench/documents.ts. -->

Most figures come from clusters with three masters, running as containers on one host with two cores. Nothing was measured on AWS or on physical hosts. Times are from one to three runs. Holdfast's depend on the processor more than kubeadm's, and [Results](contributing/results.md) names it for each figure.

![Seconds that Holdfast and kubeadm take for five tasks. Shorter is better, and each row has its own scale.](measurements.svg)

A script runs kubeadm's procedures, so its times do not include waking an operator. The failover to a spare excludes the wait that you configure.
kubeadm adds its two masters to a cluster that already has a shared endpoint, while \`host convert\` also sets one up.

## Failures

- When a master is killed, writes pause for at most ${show('kills', 'follower: longest', 1)} s, or typically ${show('kills', 'leader: longest', 1)} s if it was the etcd leader. The drills lost ${show('kills', 'acknowledged')} acknowledged writes.
- While all apiservers restart in turn, up to ${show('components', 'restarting all')} requests fail or take over a second, at 20 a second.
- After two of three masters are lost, \`recover\` has the API back in ${show('recovery', '`recover` from')} s, and three healthy masters in ${show('recovery', '`recover` until')} s, with 100 MB in etcd.

## Overhead

- An idle cluster uses ${show('idle', 'ratio', 2)} times the CPU of kubeadm's, plus ${show('idle', 'in addition: the events')}% of a core for the events etcd and ${show('idle', 'in addition: add-ons')}% for add-ons.
- Converted masters use ${show('idle-converted', 'ratio', 2)} times the CPU that they use without Holdfast.
- The agent uses up to ${show('large-cluster', 'agent, peak at full')} MB of memory with 500 Nodes and 20,000 pods, and its workloads process about ${show('large-cluster', 'workloads process, peak at full')} MB.

## Large clusters

- With 100 simulated hosts, \`validate --quick\` takes ${show('hosts-scale', '`validate --quick` with new connections, 100')} s, and an empty plan ${show('hosts-scale', 'a plan with new connections, 100')} s.
- \`inspect\` reads 500 Nodes and 20,000 pods from a mock server in ${show('inspect-large', 'time at full scale')} s.

[Results](contributing/results.md) has every figure, and the targets that Holdfast misses. [Benchmarks](contributing/benchmarks.md) describes the methods.
`
