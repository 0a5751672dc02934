import { afterEach, expect } from 'vitest'
import { ensure, get, type KubeList, type Pod, remove, type Target } from '../../e2e/support/client.ts'
import { probeImage, probes } from '../../e2e/support/probe.ts'
import { realFile } from '../../e2e/support/real-images.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'

export const minutes = 60_000

export const calicoImages = (): string => realFile('calico.tar')

/** The directory of each release's chart, in the order of installation. */
export const calicoCharts = () => [
  { name: 'calico-crds', folder: realFile('calico/crd.projectcalico.org.v1') },
  { name: 'calico', folder: realFile('calico/tigera-operator') },
]

/** How a test reaches a cluster, whoever owns its machines. */
export interface Site {
  target(): Target
  /** @returns both outputs, even if it fails */
  kubectl(...words: string[]): Promise<string>
  /** @returns the script's output on each machine, after the machine's name */
  onEachMachine(script: string): Promise<string[]>
}

/** Reads the logs from the disk, because the API may be down. */
const machineState = `exec 2>&1
{ ls -l /etc/cni/net.d; ip -brief address; ip route; nft list tables; tail -n 8 /var/log/calico/cni/cni.log
for container in /var/log/pods/calico-system_*/* /var/log/pods/tigera-operator_*/*; do
  for file in $(ls -t "$container"/*.log | head -n 2); do
    echo "-- $file"
    head -n -12 "$file" | grep -iE 'error|fatal|panic|warn' | tail -n 8
    tail -n 12 "$file"
  done
done; } | cut -c 1-400`

const clusterState = [
  ['get', 'nodes,pods', '--all-namespaces', '--output=wide'],
  [
    'get',
    'tigerastatus',
    '--output=jsonpath={range .items[*]}{.metadata.name} {.status.conditions}{"\\n"}{end}',
  ],
  ['get', 'blockaffinities.crd.projectcalico.org,networkpolicies.networking.k8s.io', '--all-namespaces'],
  ['events', '--all-namespaces', '--types=Warning'],
]

export function printCalicoAfterFailures(site: Site): void {
  afterEach(async ({ task }) => {
    if (task.result?.state !== 'fail') return
    for (const words of clusterState) {
      const text = await site.kubectl(...words, '--request-timeout=10s').catch(String)
      console.log(text.split('\n').slice(-80).join('\n'))
    }
    for (const text of await site.onEachMachine(machineState).catch((error) => [String(error)]))
      console.log(text)
  })
}

/** Waits until Calico's operator finds nothing wrong with the pod network and with Calico's own apiserver. */
export const untilCalicoIsAvailable = (site: Site): Promise<void> =>
  eventually(
    'Calico is available',
    6 * minutes,
    async () => {
      for (const name of ['calico', 'apiserver']) {
        type Status = { status?: { conditions?: { type: string; status: string }[] } }
        const { status } = await get<Status>(
          site.target(),
          `/apis/operator.tigera.io/v1/tigerastatuses/${name}`,
        )
        const holding = status?.conditions?.filter((one) => one.status === 'True').map(({ type }) => type)
        expect(holding, `${name}: ${JSON.stringify(status)}`).toEqual(['Available'])
      }
    },
    2_000,
  )

const daemonSets = '/apis/apps/v1/namespaces/default/daemonsets'
const policies = '/apis/networking.k8s.io/v1/namespaces/default/networkpolicies'

/** A pod on each node that answers with its name. */
function deploy(target: Target, name: string): Promise<void> {
  const labels = { app: name }
  const readinessProbe = { httpGet: { path: '/', port: 8080 }, periodSeconds: 2, timeoutSeconds: 5 }
  const spec = {
    containers: [{ name: 'probe', image: probeImage, imagePullPolicy: 'Never', readinessProbe }],
    tolerations: [{ operator: 'Exists' }],
    terminationGracePeriodSeconds: 1,
  }
  return ensure(target, daemonSets, {
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
  })
}

/** Closes the pods of one DaemonSet to all pods but those of another. */
const allowOnly = (target: Target, from: string, to: string): Promise<void> =>
  ensure(target, policies, {
    metadata: { name: to },
    spec: {
      podSelector: { matchLabels: { app: to } },
      ingress: [{ from: [{ podSelector: { matchLabels: { app: from } } }] }],
    },
  })

/** What lasts through all events: the pods `open`, with a Service, and the pods `guarded`, which only those may reach. */
export async function deployLastingPods(site: Site): Promise<void> {
  const target = site.target()
  for (const name of ['open', 'guarded']) await deploy(target, name)
  await allowOnly(target, 'open', 'guarded')
  await ensure(target, '/api/v1/namespaces/default/services', {
    metadata: { name: 'open' },
    spec: { selector: { app: 'open' }, ports: [{ port: 80, targetPort: 8080 }] },
  })
}

/** Calico drops packets. Any other error, such as a failed `kubectl exec`, proves nothing about a policy. */
const dropped = /^probe: .*(deadline exceeded|i\/o timeout)/m

/**
 * Checks that pods connect across these nodes, and that policies are enforced. That goes for what existed before, and
 * for new pods and a new policy, which need the CNI plugin's token and a Felix that still gets updates.
 * @param stage names the new pods and their policy, which are removed afterwards
 */
export async function expectNetwork(site: Site, stage: string, nodes: readonly string[]): Promise<void> {
  expect(nodes.length).toBeGreaterThan(1)
  const ask = (pod: Pod, host: string): Promise<string> =>
    site.kubectl('exec', pod.metadata.name, '--', '/probe', 'get', `http://${host}/`, '3s')
  async function podsOf(name: string): Promise<Pod[]> {
    const ready = await probes(site.target(), name)
    const on = (node: string) => ready.find(({ spec }) => spec.nodeName === node)
    return nodes.map((node) => defined(on(node), `ready pod of ${name} on ${node}`))
  }
  /** From each node to the next. */
  async function connections(from: string, to: string, outcome: 'work' | 'are dropped'): Promise<void> {
    const [clients, servers] = [await podsOf(from), await podsOf(to)]
    await Promise.all(
      clients.map(async (client, at) => {
        const { metadata, spec, status } = servers[(at + 1) % servers.length]
        const route = `${from} on ${client.spec.nodeName} to ${to} on ${spec.nodeName} (${status.podIP})`
        const answer = await ask(client, `${status.podIP}:8080`)
        expect(answer, `${route}: ${answer}`).toMatch(outcome === 'work' ? metadata.name : dropped)
      }),
    )
  }
  const until = (what: string, look: () => Promise<void>) =>
    eventually(`${stage}: ${what}`, 4 * minutes, look, 2_000)

  await until('the API takes a DaemonSet', () => deploy(site.target(), stage))
  await until('old and new pods connect, as far as the old policy allows', async () => {
    await connections('open', 'guarded', 'work')
    await connections('open', stage, 'work')
    await connections(stage, 'open', 'work')
    await connections(stage, 'guarded', 'are dropped')
    for (const pod of await podsOf(stage)) expect(await ask(pod, 'open.default')).toMatch(/^open-/)
  })
  const addresses = (await Promise.all(['open', 'guarded', stage].map(podsOf)))
    .flat()
    .map(({ status }) => status.podIP)
  expect(addresses).toEqual([...new Set(addresses)])

  await allowOnly(site.target(), 'guarded', stage)
  await until('a new policy is enforced', async () => {
    await connections('open', stage, 'are dropped')
    await connections('guarded', stage, 'work')
  })

  await remove(site.target(), `${policies}/${stage}`)
  await remove(site.target(), `${daemonSets}/${stage}`)
  await until('pods terminate', async () => {
    const path = `/api/v1/namespaces/default/pods?labelSelector=app%3D${stage}`
    const { items } = await get<KubeList<Pod>>(site.target(), path)
    expect(items.map(({ spec }) => spec.nodeName).filter((node) => nodes.includes(node))).toEqual([])
  })
}
