import { stripVTControlCharacters } from 'node:util'
import { decisiveLine, lastError } from '../../agent/settings/log-tail.ts'
import { messageOf } from '../../base/errors.ts'
import { mapLimit } from '../../base/pool.ts'
import { printable } from '../../base/printable.ts'
import { within } from '../../base/time-limit.ts'
import { type CheckResult, notChecked, outcome, passed, warned } from '../../control-plane/checks/check.ts'
import { type ApiContext, fromCache } from '../../control-plane/checks/context.ts'
import type { ExaminedHost } from '../../core/diagnosis/facts.ts'
import { headlineOf, oneLine } from '../../core/diagnosis/text.ts'
import type { Inventory } from '../../core/inventory.ts'
import type { KubeApi } from '../../kube/api/api.ts'
import type { DaemonSet, KubeEvent, Pod } from '../../kube/api/objects.ts'
import { hasEnded, runsPodNetwork } from '../../kube/kubeadm/pod-clients.ts'
import { shortenMessage } from '../../kube/smoke-test/findings.ts'
import { maxConcurrentRequests } from '../../kube/smoke-test/pods.ts'
import { chartsOf } from '../../spec/charts/presets.ts'
import { firstOf } from '../../spec/nearest.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import type { Cluster, Operation } from '../operation.ts'
import { knownSecrets, redactor } from '../support/redact.ts'
import type { Diagnosed } from './diagnose.ts'
import type { Redact } from './logs.ts'
import { asSuspect, mentions, nameOf, type Symptom, symptomOf } from './pods.ts'

const timeoutMs = 4_000
const max = { podsPerComponent: 3, pods: 12, machines: 7, shown: 8, lines: 400, bytes: 512 * 1024 }
const recentSeconds = 300

interface ComponentError {
  component: string
  node: string | undefined
  state: string
  error: string
}

export interface Seen {
  inventory?: Inventory | undefined
  /** The result of `systemPods`. */
  pods?: readonly Pod[] | undefined
}

/** A healthy cluster needs no diagnosis, which has many modules to load. */
const diagnosis = () => import('./diagnose.ts')

const logsErrors = 'logs errors'

const isApiCheck = ({ name }: CheckResult): boolean => name === 'api' || name === 'endpoint'
const machineChecks =
  /^(founding|etcd(-main|-events)?|(masters|workers)(-ready)?|apiservers|kubelets|trial-pods)$/

/**
 * Fails for each system component that crashes or does not work, with its own last error. It runs after the other
 * checks, whose failures tell it where else to look. It reads no log of a healthy cluster.
 * @param seen what those checks have read
 * @param onDiagnosis is called if the API is down
 */
export async function checkSystemComponents(
  operation: Operation,
  cluster: Cluster,
  results: readonly CheckResult[],
  seen: Seen,
  onDiagnosis?: (found: Diagnosed) => void,
): Promise<CheckResult[]> {
  const check = { name: 'system-components', title: 'System components are healthy' }
  const failed = results.filter(({ ok, cause }) => !ok && !cause)
  const secrets = await knownSecrets(operation, cluster).catch(() => undefined)
  const redact = redactor(secrets ?? [])
  const askApi = async (api: KubeApi): Promise<ComponentError[]> => {
    const objects = async <T>(path: string): Promise<T[]> => (await api.list<T>(fromCache(path))).items
    return podErrors(api, await systemPods({ declaration: cluster.declaration, objects }), failed, redact)
  }
  const arePodsHealthy = seen.pods && symptomsOf(seen.pods, failed).length === 0
  const [found, ofPods] = await Promise.all([
    suspects(cluster, failed, seen.inventory)
      .then(async (machines) =>
        machines.length > 0
          ? (await diagnosis()).diagnoseMachines(cluster, machines, secrets ?? [])
          : undefined,
      )
      .catch(() => undefined),
    failed.some(isApiCheck)
      ? 'the API is unavailable'
      : arePodsHealthy
        ? []
        : withAdminApi(cluster, askApi, { timeoutMs }).catch(messageOf),
  ])
  const isApiDown = failed.some(isApiCheck)
  const onMachines = (found?.facts.hosts ?? [])
    .flatMap(errorsOn)
    .filter(
      ({ state, node }) => state !== logsErrors || isApiDown || failed.some((one) => mentions(one, node)),
    )
  const errors = [...onMachines, ...(typeof ofPods === 'string' ? [] : ofPods)].map((one) =>
    secrets ? one : { ...one, error: 'its error is hidden, because the secrets to redact cannot be read' },
  )
  const isExplained = secrets && found && isApiDown && found.causes.length > 0
  if (isExplained) onDiagnosis?.(found)
  const cause = isExplained
    ? [{ name: 'diagnosis', title: 'Why the API is down', ...warned(headlineOf(found)) }]
    : []
  // Errors in the log of a running component only explain what another check has found.
  const isBroken = errors.some(({ state }) => state !== logsErrors)
  if (errors.length > 0)
    return [
      {
        ...check,
        ...(isBroken ? outcome([describeErrors(errors)], '') : notChecked(describeErrors(errors))),
      },
      ...cause,
    ]
  if (isExplained) return cause
  if (typeof ofPods !== 'string') return [{ ...check, ...passed('none reports a failure') }]
  return failed.length > 0
    ? []
    : [{ ...check, ...notChecked(`cannot list their pods: ${printable(ofPods)}`) }]
}

type Listed = readonly { id: string; address: string; role: string; state: string }[]

/** Observing hosts would wait for unreachable ones. */
const machinesOf = async ({ name, cloud, declaration }: Cluster): Promise<Listed> =>
  declaration.cluster.spec.hosts?.map(({ name: id, address, role }) => ({
    id,
    address,
    role,
    state: 'running',
  })) ?? (await within(timeoutMs, cloud.observe(name))).machines

/** The API knows nothing about a crashing kubelet, and a master cannot report its pods while the API is down. */
async function suspects(
  cluster: Cluster,
  failed: readonly CheckResult[],
  inventory: Inventory | undefined,
): Promise<Listed> {
  const isApiDown = failed.some(isApiCheck)
  const relevant = failed.filter((check) => machineChecks.test(check.name))
  if (!isApiDown && relevant.length === 0) return []
  const isNamed = (id: string): boolean => relevant.some((check) => mentions(check, id))
  // The etcd checks may name members instead of machines.
  const needsMasters = isApiDown || relevant.some((check) => check.name.startsWith('etcd'))
  return (inventory?.machines ?? (await machinesOf(cluster)))
    .filter(
      ({ id, role, state }) => state === 'running' && (isNamed(id) || (needsMasters && role !== 'node')),
    )
    .toSorted((one, other) => Number(one.role === 'node') - Number(other.role === 'node'))
    .slice(0, max.machines)
}

/** Diagnoses the masters and spares of a declared cluster. */
export async function diagnoseCluster(operation: Operation, cluster: Cluster): Promise<Diagnosed> {
  const masters = (await machinesOf(cluster)).filter(
    ({ role, state }) => role !== 'node' && state === 'running',
  )
  return (await diagnosis()).diagnoseMachines(cluster, masters, await knownSecrets(operation, cluster))
}

/** Each of these logs errors while an earlier one is down. */
const dependencyOrder = ['etcd', 'etcd-main', 'kube-apiserver', 'kubelet']

/** The crashing components, or else the most likely cause among recent errors. Pure. */
function errorsOn({ name: node, runtime, kubelet, pods }: ExaminedHost): ComponentError[] {
  const all = [runtime, kubelet, ...pods]
  const crashes = all.flatMap(({ name: component, crash }) =>
    crash ? { component, node, state: 'is crashing', error: crash } : [],
  )
  if (crashes.length > 0) return crashes
  return dependencyOrder
    .flatMap(
      (component) =>
        all
          .find(({ name }) => name === component)
          ?.errors.slice(-1)
          .map((error) => ({ component, node, state: logsErrors, error })) ?? [],
    )
    .slice(0, 1)
}

/**
 * Finds what the next reboot of an existing host would break. Other machines get new files when they boot.
 * It starts hundreds of processes on each host, which is too much for a check that runs often.
 */
export async function checkNextBoot(
  { name, cloud, declaration }: Cluster,
  results: readonly CheckResult[],
): Promise<CheckResult[]> {
  if (results.some((check) => isApiCheck(check) && !check.ok)) return []
  // A host that is down is reported already, and would hold up the command.
  const isDown = (host: string): boolean =>
    results.some(
      (check) => /^(masters|workers)-ready$/.test(check.name) && !check.ok && mentions(check, host),
    )
  const all = (declaration.cluster.spec.hosts ?? []).map((host) => host.name)
  if (all.length === 0) return []
  const names = all.filter((host) => !isDown(host))
  const { readBootFindings } = await diagnosis()
  const found = await readBootFindings(name, await Promise.all(names.map((one) => cloud.host(one))))
  const problems = found.flatMap((one) =>
    typeof one === 'string' ? [] : one.map((finding) => `after a reboot, ${oneLine(finding)}`),
  )
  const unchecked = all.flatMap((host) =>
    Array.isArray(found[names.indexOf(host)]) ? [] : `${host} could not be examined`,
  )
  const result = outcome(firstOf(problems, max.shown), firstOf(names, max.shown).join(', '), {
    unchecked: firstOf(unchecked, max.shown),
  })
  return [{ name: 'next-boot', title: 'Hosts would survive a reboot', ...result }]
}

/** The pods of kube-system, and of the namespaces of presets and pod networks. */
export async function systemPods({
  declaration,
  objects,
}: Pick<ApiContext, 'declaration' | 'objects'>): Promise<Pod[]> {
  const namespaces = chartsOf(declaration).flatMap(({ preset, namespace }) => (preset ? namespace : []))
  const ofNetworks = (await objects<DaemonSet>('/apis/apps/v1/daemonsets'))
    .filter(runsPodNetwork)
    .flatMap(({ metadata }) => metadata?.namespace ?? [])
  const all = [...new Set(['kube-system', ...namespaces, ...ofNetworks])]
  const pods = await mapLimit(all, maxConcurrentRequests, (one) =>
    objects<Pod>(`/api/v1/namespaces/${one}/pods`),
  )
  return pods.flat().filter((pod) => !hasEnded(pod))
}

const symptomsOf = (pods: readonly Pod[], failed: readonly CheckResult[]): Symptom[] =>
  pods.flatMap((pod) => symptomOf(pod, Date.now()) ?? asSuspect(pod, failed) ?? [])

export async function podErrors(
  api: KubeApi,
  pods: readonly Pod[],
  failed: readonly CheckResult[],
  redact: Redact,
): Promise<ComponentError[]> {
  const rank = ({ pod, state }: Symptom): number =>
    (state ? 0 : 2) + (failed.some((check) => mentions(check, pod.spec?.nodeName)) ? 0 : 1)
  const symptoms = symptomsOf(pods, failed).toSorted((one, other) => rank(one) - rank(other))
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
