import { stripVTControlCharacters } from 'node:util'
import { decisiveLine, lastError } from '../../agent/settings/log-tail.ts'
import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { printable } from '../../base/printable.ts'
import { within } from '../../base/time-limit.ts'
import { type CheckResult, passed, warned } from '../../control-plane/checks/check.ts'
import { fromCache } from '../../control-plane/checks/context.ts'
import type { Inventory } from '../../core/inventory.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { DaemonSet, KubeEvent, Pod } from '../../kube/api/objects.ts'
import { hasEnded, isPodNetwork } from '../../kube/kubeadm/pod-clients.ts'
import { shortenMessage } from '../../kube/smoke-test/findings.ts'
import { maxConcurrentRequests } from '../../kube/smoke-test/pods.ts'
import { chartsOf } from '../../spec/charts/presets.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import type { Cluster, Operation } from '../operation.ts'
import { knownSecrets, redactor } from '../support/redact.ts'
import { type ComponentError, errorsIn, errorsScript, logsErrors } from './machines.ts'
import { asSuspect, mentions, nameOf, type Symptom, symptomOf } from './pods.ts'

const timeoutMs = 4_000
const max = { podsPerComponent: 3, pods: 12, machines: 5, shown: 8, lines: 400, bytes: 512 * 1024 }
const recentSeconds = 300

/** Logs are redacted before a line is shortened, which could leave half of a secret. */
type Redact = (text: string) => string

const isApiCheck = ({ name }: CheckResult): boolean => name === 'api' || name === 'endpoint'
const machineChecks =
  /^(founding|etcd(-main|-events)?|(masters|workers)(-ready)?|apiservers|kubelets|trial-pods)$/

/**
 * Warns about each system component that crashes or does not work, with its own last error. It runs after the other
 * checks, whose failures tell it where else to look. It reads no log of a healthy cluster.
 */
export async function checkSystemComponents(
  operation: Operation,
  cluster: Cluster,
  results: readonly CheckResult[],
  inventory: Inventory | undefined,
): Promise<CheckResult[]> {
  const check = { name: 'system-components', title: 'System components are healthy' }
  // On existing hosts, a failed worker is only a warning.
  const failed = results.filter(({ name, ok, note }) => !ok || (name === 'workers-ready' && note))
  const secrets = await knownSecrets(operation, cluster).catch(() => undefined)
  const redact = redactor(secrets ?? [])
  const namespaces = chartsOf(cluster.declaration).flatMap(({ preset, namespace }) =>
    preset ? namespace : [],
  )
  const [onMachines, ofPods] = await Promise.all([
    machineErrors(cluster, failed, inventory, redact).catch(() => []),
    failed.some(isApiCheck)
      ? 'the API is unavailable'
      : withAdminApi(cluster, (api) => podErrors(api, namespaces, failed, redact), { timeoutMs }).catch(
          messageOf,
        ),
  ])
  const errors = [...onMachines, ...(typeof ofPods === 'string' ? [] : ofPods)].map((one) =>
    secrets ? one : { ...one, error: 'its error is hidden, because the secrets to redact cannot be read' },
  )
  if (errors.length > 0) return [{ ...check, ...warned(describeErrors(errors)) }]
  if (typeof ofPods !== 'string') return [{ ...check, ...passed('none reports a failure') }]
  return failed.length > 0 ? [] : [{ ...check, ...warned(`cannot list their pods: ${printable(ofPods)}`) }]
}

async function machineErrors(
  { name, cloud, declaration }: Cluster,
  failed: readonly CheckResult[],
  inventory: Inventory | undefined,
  redact: Redact,
): Promise<ComponentError[]> {
  const isApiDown = failed.some(isApiCheck)
  const relevant = failed.filter((check) => machineChecks.test(check.name))
  if (!isApiDown && relevant.length === 0) return []
  // Observing hosts would wait for unreachable ones.
  const machines: readonly { id: string; role: string; state: string }[] =
    inventory?.machines ??
    declaration.cluster.spec.hosts?.map(({ name: id, role }) => ({ id, role, state: 'running' })) ??
    (await within(timeoutMs, cloud.observe(name))).machines
  const isNamed = (id: string): boolean => relevant.some((check) => mentions(check, id))
  // The etcd checks may name members instead of machines.
  const needsMasters = isApiDown || relevant.some((check) => check.name.startsWith('etcd'))
  const chosen = machines
    .filter(
      ({ id, role, state }) => state === 'running' && (isNamed(id) || (needsMasters && role !== 'node')),
    )
    .toSorted((one, other) => Number(one.role === 'node') - Number(other.role === 'node'))
  async function read(id: string): Promise<ComponentError[]> {
    const { stdout } = await (await cloud.host(id)).run(['sh', '-c', errorsScript()], { timeoutMs })
    return errorsIn(id, redact(stdout)).filter(
      ({ state }) => state !== logsErrors || isApiDown || isNamed(id),
    )
  }
  // Other checks report an unreachable machine.
  const found = chosen.slice(0, max.machines).map(({ id }) => within(2 * timeoutMs, read(id)).catch(() => []))
  return (await Promise.all(found)).flat()
}

/** The pods of kube-system, of these namespaces, and of any pod network's namespace. */
async function systemPods(api: KubeApi, namespaces: readonly string[]): Promise<Pod[]> {
  const list = async <T>(path: string): Promise<T[]> => (await api.list<T>(fromCache(path))).items
  const owner = { kind: 'DaemonSet', apiVersion: '', name: '', uid: '' }
  const ofNetworks = (await list<DaemonSet>('/apis/apps/v1/daemonsets'))
    .filter(({ spec }) => isPodNetwork({ ...spec?.template, metadata: { ownerReferences: [owner] } }))
    .flatMap(({ metadata }) => metadata?.namespace ?? [])
  const all = [...new Set(['kube-system', ...namespaces, ...ofNetworks])]
  const pods = await mapLimit(all, maxConcurrentRequests, (one) =>
    list<Pod>(`/api/v1/namespaces/${one}/pods`),
  )
  return pods.flat().filter((pod) => !hasEnded(pod))
}

export async function podErrors(
  api: KubeApi,
  namespaces: readonly string[],
  failed: readonly CheckResult[],
  redact: Redact,
): Promise<ComponentError[]> {
  const rank = ({ pod, state }: Symptom): number =>
    (state ? 0 : 2) + (failed.some((check) => mentions(check, pod.spec?.nodeName)) ? 0 : 1)
  const symptoms = (await systemPods(api, namespaces))
    .flatMap((pod) => symptomOf(pod, Date.now()) ?? asSuspect(pod, failed) ?? [])
    .toSorted((one, other) => rank(one) - rank(other))
  const byComponent = [...Map.groupBy(symptoms, ({ pod }) => nameOf(pod)).values()]
  // Every component gets a request before any gets its second.
  const chosen = Array.from({ length: max.podsPerComponent }, (_, at) =>
    byComponent.flatMap((same) => same[at] ?? []),
  )
    .flat()
    .slice(0, max.pods)
  const deadline = performance.now() + timeoutMs
  const errors = await mapLimit(chosen, maxConcurrentRequests, async (one) =>
    performance.now() > deadline
      ? ''
      : readError(api, one, redact).catch((error: unknown) =>
          one.state && !one.message ? `cannot read its error: ${redact(messageOf(error))}` : '',
        ),
  )
  return symptoms.flatMap((one) => {
    const { pod, state, message = '' } = one
    const error = errors[chosen.indexOf(one)] || redact(message)
    return state || error
      ? { component: nameOf(pod), node: pod.spec?.nodeName, state: state ?? logsErrors, error }
      : []
  })
}

async function readError(
  api: KubeApi,
  { pod, state, message, log }: Symptom,
  redact: Redact,
): Promise<string> {
  const { namespace, name, uid } = pod.metadata ?? {}
  const path = `/api/v1/namespaces/${namespace}`
  if (!log) {
    if (message) return ''
    const { items } = await api.list<KubeEvent>(
      `${path}/events?fieldSelector=type=Warning,involvedObject.uid=${uid}`,
    )
    return redact(items.at(-1)?.message ?? '')
  }
  const query = `container=${log.container}&previous=${log.previous}&tailLines=${max.lines}&limitBytes=${max.bytes}`
  const text = await api.rawGet(
    `${path}/pods/${name}/log?${query}${state ? '' : `&sinceSeconds=${recentSeconds}`}`,
  )
  const lines = redact(stripVTControlCharacters(text)).split('\n')
  if (log.hasExited) return decisiveLine(lines)
  return lastError(lines) || (state ? decisiveLine(lines) : '')
}

/** One entry for each component, state and error, with failing components first. Pure. */
export function describeErrors(errors: readonly ComponentError[]): string {
  const sorted = errors.toSorted(
    (one, other) => Number(one.state === logsErrors) - Number(other.state === logsErrors),
  )
  // A static pod may be reported by both its machine and the API.
  const distinct = [...Map.groupBy(sorted, ({ component, node }) => `${component} ${node}`).values()].flatMap(
    (same) => same.slice(0, 1),
  )
  // Times, addresses and ports differ between replicas.
  const groups = Map.groupBy(
    distinct,
    ({ component, state, error }) => `${component} ${state} ${error.replaceAll(/\d+/g, '')}`,
  )
  const entries = [...groups.values()].map((same) => {
    const { component, state, error } = same[0] as ComponentError
    const nodes = same.flatMap(({ node }) => node ?? [])
    const where = nodes.length > 0 ? ` on ${firstOf(nodes, max.podsPerComponent).join(', ')}` : ''
    return printable(`${component}${where} ${state}${error && `: ${shortenMessage(error)}`}`)
  })
  return firstOf(entries, max.shown).join('; ')
}

const firstOf = (all: readonly string[], most: number): readonly string[] =>
  all.length > most ? [...all.slice(0, most), `and ${all.length - most} more`] : all
