import { mapLimit } from '../../base/pool.ts'
import { apiServicesPath, endpointSlicesPath, webhookPaths } from '../../kube/api/admission.ts'
import {
  type ApiService,
  condition,
  type EndpointSlice,
  type Service,
  type Webhook,
  type WebhookConfiguration,
} from '../../kube/api/objects.ts'
import { type Callee, hostOf } from './facts.ts'
import type { Source } from './source.ts'

/** A webhook or aggregated API that apiservers call through a Service or a URL. */
export interface Call {
  kind: Callee['kind']
  name: string
  service?: { namespace: string; name: string } | undefined
  host?: string
  resources?: string[]
  /** PEM. */
  authority: string
  whyDown?: string | undefined
}

const maxConcurrentRequests = 8
const decoded = (bundle = ''): string => Buffer.from(bundle, 'base64').toString()

const resourcesOf = (rules: NonNullable<Webhook['rules']>): string[] =>
  rules.flatMap(({ apiGroups = [''], resources = [] }) =>
    apiGroups.flatMap((group) => resources.map((resource) => (group ? `${resource}.${group}` : resource))),
  )

/** Lists the webhooks that fail closed. A webhook without rules is never called. */
export async function listWebhooks(source: Source): Promise<Call[]> {
  const lists = webhookPaths.map(async (path) => {
    const calls: Call[] = []
    await source.each<WebhookConfiguration>(path, ({ webhooks = [] }) => {
      for (const { name, failurePolicy, rules = [], clientConfig } of webhooks) {
        if (failurePolicy === 'Ignore' || rules.length === 0) continue
        const { service, url = '', caBundle } = clientConfig ?? {}
        calls.push({
          kind: 'webhook',
          name,
          service,
          host: hostOf(url),
          resources: resourcesOf(rules),
          authority: decoded(caBundle),
        })
      }
    })
    return calls
  })
  return (await Promise.all(lists)).flat()
}

export async function listAggregatedApis(source: Source): Promise<Call[]> {
  const calls: Call[] = []
  await source.each<ApiService>(apiServicesPath, (one) => {
    const { metadata, spec } = one
    if (!spec?.service) return
    const available = condition(one, 'Available')
    const { namespace = '', name = '' } = spec.service
    const authority = decoded(spec.caBundle)
    calls.push({
      kind: 'aggregated API',
      name: metadata?.name ?? '',
      service: { namespace, name },
      authority,
      whyDown: available?.status === 'False' ? `${available.reason}: ${available.message}` : undefined,
    })
  })
  return calls
}

/** Finds the endpoints that serve these calls. Each Service is read once. */
export function readCallees(source: Source, calls: readonly Call[]): Promise<Callee[]> {
  const groups = Map.groupBy(calls, ({ kind, service, host }) =>
    [kind, service?.namespace, service?.name, host].join(),
  )
  return mapLimit([...groups.values()], maxConcurrentRequests, async (some) => {
    const [{ kind, service, host = '' }] = some as [Call]
    const names = [...new Set(some.map(({ name }) => name))]
    const resources = [...new Set(some.flatMap((call) => call.resources ?? []))]
    if (!service) return { kind, names, resources, endpoints: [{ host }] }
    const endpoints = await readEndpoints(source, service)
    const whyDown = some.find((call) => call.whyDown)?.whyDown
    return { kind, names, resources, service: `${service.namespace}/${service.name}`, endpoints, whyDown }
  })
}

async function readEndpoints(
  source: Source,
  service: NonNullable<Call['service']>,
): Promise<Callee['endpoints']> {
  const ready: Callee['endpoints'] = []
  await source.each<EndpointSlice>(endpointSlicesPath(service), ({ endpoints }) => {
    for (const { nodeName, addresses, conditions } of endpoints ?? [])
      if (conditions?.ready !== false && !conditions?.terminating)
        ready.push({ node: nodeName, host: addresses[0] ?? '' })
  })
  if (ready.length > 0) return ready
  const found = await source.tryGet<Service>(
    `/api/v1/namespaces/${service.namespace}/services/${service.name}`,
  )
  return found?.spec?.externalName ? [{ host: found.spec.externalName }] : []
}
