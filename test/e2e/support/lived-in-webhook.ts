import { execFileSync } from 'node:child_process'
import { expect } from 'vitest'
import { type Answer, call, ensure, get, remove, type Target } from './client.ts'
import { createBudget, createNamespace, probeContainer, untilReady } from './lived-in-workloads.ts'
import { eventually } from './wait.ts'

/** A policy engine as users install one. It annotates what it admits, and refuses objects with `forbiddenLabel`. */

/** The name of its namespace, Deployment, Service, budget and configurations. */
export const webhookName = 'policy'
export const forbiddenLabel = 'example.com/forbidden'
export const admittedAnnotation = 'example.com/admitted'

const core = `/api/v1/namespaces/${webhookName}`
const metadata = { name: webhookName }
const labels = { app: webhookName }
const controlPlane = 'node-role.kubernetes.io/control-plane'
const configurations = (kind: string) => `/apis/admissionregistration.k8s.io/v1/${kind}webhookconfigurations`
const paths = { mutating: '/mutate', validating: '/validate' }

/** Starts its pods, each on another node and on workers first. Needs `loadProbe`. */
export async function deployWebhook(target: Target, replicas = 2, change = (same) => same): Promise<void> {
  await createNamespace(target, webhookName)
  await ensure(target, `${core}/secrets`, { metadata, type: 'kubernetes.io/tls', stringData: certificate() })
  await ensure(target, `${core}/services`, {
    metadata,
    spec: { selector: labels, ports: [{ port: 443, targetPort: 8080 }] },
  })
  await createBudget(target, webhookName)
  await ensure(target, `/apis/apps/v1/namespaces/${webhookName}/deployments`, {
    metadata,
    spec: {
      replicas,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: change(podSpec) },
    },
  })
  await untilReady(target, webhookName, replicas)
}

const podSpec = {
  terminationGracePeriodSeconds: 1,
  tolerations: [{ key: controlPlane, operator: 'Exists', effect: 'NoSchedule' }],
  affinity: {
    nodeAffinity: {
      preferredDuringSchedulingIgnoredDuringExecution: [
        { weight: 100, preference: { matchExpressions: [{ key: controlPlane, operator: 'DoesNotExist' }] } },
      ],
    },
    podAntiAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: [
        { topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: labels } },
      ],
    },
  },
  containers: [probeContainer('webhook')],
  volumes: [{ name: 'files', secret: { secretName: webhookName } }],
}

function certificate(): Record<string, string> {
  const words =
    'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30 -keyout - -subj /CN=policy'
  const name = `subjectAltName=DNS:${webhookName}.${webhookName}.svc`
  const both = String(execFileSync('openssl', [...words.split(' '), '-addext', name], { stdio: 'pipe' }))
  const at = both.indexOf('-----BEGIN CERTIFICATE')
  return { 'tls.key': both.slice(0, at), 'tls.crt': both.slice(at) }
}

const covered = ['pods', 'secrets', 'nodes']

/** Puts it in force for creating and updating these resources. It fails closed, and exempts only its own namespace. */
export async function registerWebhook(target: Target, resources: readonly string[] = covered): Promise<void> {
  const { data } = await get<{ data: Record<string, string> }>(target, `${core}/secrets/${webhookName}`)
  const others = { key: 'kubernetes.io/metadata.name', operator: 'NotIn', values: [webhookName] }
  for (const [kind, path] of Object.entries(paths)) {
    const webhook = {
      name: `${kind}.policy.example.com`,
      admissionReviewVersions: ['v1'],
      sideEffects: 'None',
      failurePolicy: 'Fail',
      timeoutSeconds: 5,
      namespaceSelector: { matchExpressions: [others] },
      rules: [{ apiGroups: ['*'], apiVersions: ['*'], operations: ['CREATE', 'UPDATE'], resources }],
      clientConfig: {
        caBundle: data['tls.crt'],
        service: { namespace: webhookName, name: webhookName, path },
      },
    }
    await ensure(target, configurations(kind), { metadata, webhooks: [webhook] })
  }
  const known = resources.filter((resource) => covered.includes(resource))
  await eventually('the webhook is in force', 30_000, () => webhookIsInForce(target, known))
}

export async function unregisterWebhook(target: Target): Promise<void> {
  for (const kind of Object.keys(paths)) await remove(target, `${configurations(kind)}/${webhookName}`)
}

/** The apiserver that answers calls both webhooks for each of these resources. Stores nothing. */
export async function webhookIsInForce(
  target: Target,
  resources: readonly string[] = covered,
): Promise<void> {
  for (const resource of resources) {
    const admitted = await tryToCreate(target, resource, {})
    expect(admitted.body, `${target.server} admits ${resource}`).toContain(admittedAnnotation)
    const refused = await tryToCreate(target, resource, { [forbiddenLabel]: 'yes' })
    expect(refused.body, `${target.server} refuses ${resource}`).toContain('denied the request')
  }
}

function tryToCreate(target: Target, resource: string, labels: object): Promise<Answer> {
  const scope = resource === 'nodes' ? '' : '/namespaces/default'
  const rest = resource === 'pods' ? { spec: { containers: [{ name: 'none', image: 'none' }] } } : {}
  const object = { metadata: { name: 'dry-run', labels }, ...rest }
  return call(target, 'POST', `/api/v1${scope}/${resource}?dryRun=All`, object, 12_000)
}
