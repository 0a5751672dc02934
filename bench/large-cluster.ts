import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import { fromKubeconfig, type KubeApi } from '../src/kube/api/api.ts'
import { createNodes, createPods, createPolicy, lastPodAddress, podCidr } from './large-objects.ts'
import type { Bench, Figure, Measurement } from './measurement.ts'

const full = { nodes: 500, pods: 20_000 }
const tenth = { nodes: full.nodes / 10, pods: full.pods / 10 }
const waitMs = 180_000

/** Peak resident megabytes on one machine. */
interface Peaks {
  agent: number
  workloads: number
}

/**
 * Fills a cluster with objects that never run, under a policy that refers to all pods. At each size both processes are
 * also restarted, because they need the most memory while they list everything.
 */
export const largeCluster: Measurement = {
  name: 'large-cluster',
  title: 'Memory with 500 Node objects and 20,000 pods',
  runsOnce: true,
  async run(bench) {
    await bench.deleteCluster()
    const flags = `--masters 1 --workers 1 --zones a --egress none --pod-cidr ${podCidr} --wait 5m`
    await bench.holdfast(['up', bench.cluster, ...flags.split(' ')], { timeoutMs: 3_600_000 })
    const api = await fromKubeconfig(join(bench.folder, 'kubeconfig'), { timeoutMs: 60_000 })
    try {
      return await measure(bench, api)
    } finally {
      api.close()
      await bench.deleteCluster()
    }
  },
}

async function measure(bench: Bench, api: KubeApi): Promise<Figure[]> {
  const listed = await bench.holdfast(['get', 'machines', bench.cluster, '--output', 'json'])
  const machines = z.array(z.looseObject({ id: z.string() })).parse(JSON.parse(listed.stdout))
  await createPolicy(api)
  let have = { nodes: 0, pods: 0 }
  const peaksAt = async (size: typeof full): Promise<Peaks[]> => {
    await createNodes(api, have.nodes, size.nodes)
    await createPods(api, have.pods, size.pods)
    have = size
    const peaks = await Promise.all(machines.map(({ id }) => peaksOf(bench, id, size)))
    bench.say(`${size.nodes} nodes, ${size.pods} pods: ${JSON.stringify(peaks)}`)
    return peaks
  }
  const [empty, small, large] = [await peaksAt(have), await peaksAt(tenth), await peaksAt(full)]
  const megabytes = (name: string, peaks: Peaks[], of: keyof Peaks): Figure => ({
    name,
    unit: 'MB',
    values: peaks.map((one) => one[of]),
    judged: 'worst',
  })
  const growth = large.map(({ workloads }, index) => workloads - (empty[index]?.workloads ?? Number.NaN))
  return [
    megabytes('agent, peak without the objects', empty, 'agent'),
    { ...megabytes('agent, peak at full scale', large, 'agent'), atMost: 90 },
    megabytes('workloads process, peak without the objects', empty, 'workloads'),
    megabytes('workloads process, peak at 10% scale', small, 'workloads'),
    megabytes('workloads process, peak at full scale', large, 'workloads'),
    {
      name: 'workloads process, growth at full scale',
      unit: 'MB',
      values: growth,
      judged: 'worst',
      atMost: 30,
    },
  ]
}

/** Peaks count only once the machine has a route to every node and a rule for the last pod. */
async function peaksOf(bench: Bench, machine: string, size: typeof full): Promise<Peaks> {
  const shell = (script: string) => bench.holdfast(['shell', machine, 'sh', '-c', script], { mayFail: true })
  const caughtUp = [
    `[ "$(ip route show proto 72 | wc -l)" -gt ${size.nodes} ]`,
    `nft list table inet holdfast-policies | grep -qwF -- ${size.pods > 0 ? lastPodAddress(size.pods) : 'ipv6'}`,
  ].join(' && ')
  const peak = (unit: string): string =>
    `[ "$(systemctl show -p NRestarts --value ${unit})" = 0 ] && grep VmHWM /proc/"$(systemctl show -p MainPID --value ${unit})"/status`
  const read = async (): Promise<Peaks> => {
    const end = performance.now() + waitMs
    while ((await shell(caughtUp)).exitCode !== 0) {
      if (performance.now() > end)
        throw new Error(`${machine} lacks routes or rules after ${waitMs / 1000} s`)
      await sleep(2_000)
    }
    const { stdout } = await shell(`${peak('holdfast-agent')} && ${peak('holdfast-workloads')}`)
    const [agent, workloads] = [...stdout.matchAll(/\d+/g)].map(([kilobytes]) => Number(kilobytes) / 1000)
    if (!agent || !workloads) throw new Error(`a process of ${machine} crashed with ${size.pods} pods`)
    return { agent, workloads }
  }
  const watching = await read()
  await shell(
    'systemctl stop holdfast-agent holdfast-workloads; nft delete table inet holdfast-policies; ip route flush proto 72; systemctl start holdfast-agent',
  )
  const listing = await read()
  return {
    agent: Math.max(watching.agent, listing.agent),
    workloads: Math.max(watching.workloads, listing.workloads),
  }
}
