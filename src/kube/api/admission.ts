/**
 * An apiserver allows 34 s for a write, and a webhook may take 30 s. A client that times out sooner never learns which
 * webhook failed.
 */
export const admissionTimeoutMs = 35_000

export const webhookPaths: readonly string[] = ['mutating', 'validating'].map(
  (kind) => `/apis/admissionregistration.k8s.io/v1/${kind}webhookconfigurations`,
)

/** A webhook, policy or quota that a user installed and that rejects a write. */
export interface Blocker {
  /** Such as `webhook "policy.example.com"`. */
  name: string
  /** The apiserver's message. */
  detail: string
  remedy: string
}

const unreachable = /failed calling webhook "([^"]+)"[:;] (.*)/
const configurations = '`holdfast kubectl get mutatingwebhookconfigurations,validatingwebhookconfigurations`'
const exempt = 'Exempt Nodes and kube-system from it'

/** The messages of the admission plugins in k8s.io/apiserver, pod-security-admission and Kubernetes' LimitRanger. */
const kinds: readonly { pattern: RegExp; kind: string; remedy: string }[] = [
  {
    pattern: /failed calling webhook "([^"]+)": .*(unsupported service type "ExternalName")/,
    kind: 'webhook',
    remedy: 'Configure it with a `url` instead of this Service',
  },
  {
    pattern: unreachable,
    kind: 'webhook',
    remedy: `Fix its server, or remove the webhook until the cluster has recovered; ${configurations} lists them`,
  },
  {
    pattern: /admission webhook "([^"]+)" denied the request:? (.*)/,
    kind: 'webhook',
    remedy: `${exempt}; ${configurations} lists them`,
  },
  {
    pattern: /ValidatingAdmissionPolicy '([^']+)' (?:with binding '[^']+' )?denied request: (.*)/,
    kind: 'ValidatingAdmissionPolicy',
    remedy: `${exempt}, or delete its binding`,
  },
  {
    pattern: /policy ['"]([^'"]+)['"] (?:with binding '[^']+' )?denied request: (.*)/,
    kind: 'MutatingAdmissionPolicy',
    remedy: `${exempt}, or delete its binding`,
  },
  {
    pattern: /(?:exceeded|failed|status unknown for) quota: ([^\s,:]+)[,:] (.*)/,
    kind: 'quota',
    remedy: 'Raise or delete it; `holdfast kubectl get resourcequotas -A` lists them',
  },
  {
    pattern: /violates PodSecurity "([^"]+)": (.*)/,
    kind: 'Pod Security level',
    remedy: 'Label the namespace with pod-security.kubernetes.io/enforce=privileged',
  },
  {
    pattern: /forbidden: \[?()((?:minimum|maximum) \S+ usage per .*|\S+ max limit to request ratio .*)/,
    kind: 'a LimitRange',
    remedy: 'Relax or delete it; `holdfast kubectl get limitranges -A` lists them',
  },
]

/** Parses an apiserver error to find what rejected a write. Returns undefined for other errors. Pure. */
export function blockerIn(message: string): Blocker | undefined {
  for (const { pattern, kind, remedy } of kinds) {
    const [, name, detail] = pattern.exec(message) ?? []
    if (detail !== undefined) return { name: name ? `${kind} "${name}"` : kind, detail, remedy }
  }
  return undefined
}

export const isWebhookUnreachable = (message: string): boolean => unreachable.test(message)

export const endpointSlicesPath = ({ namespace, name }: { namespace: string; name: string }): string =>
  `/apis/discovery.k8s.io/v1/namespaces/${namespace}/endpointslices?labelSelector=kubernetes.io%2Fservice-name%3D${name}`

/** Whether a write was rejected because kube-controller-manager has not yet initialized a new namespace or quota. */
export const isNamespaceUnprepared = (message: string): boolean =>
  /error looking up service account|status unknown for quota/.test(message)

export const apiServicesPath = '/apis/apiregistration.k8s.io/v1/apiservices'
