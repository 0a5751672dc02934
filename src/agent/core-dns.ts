import { isIP } from 'node:net'
import { parse } from 'yaml'
import type { Identity } from '../clouds/surroundings.ts'
import type { KubeApi, KubeObject } from '../controlplane/api.ts'
import type { ClusterSpec } from '../spec/types.ts'
import { kubeadm, kubeadmConfig } from './kubernetes.ts'

/**
 * Losing a zone must not stop all copies of CoreDNS, and kubeadm only spreads them over nodes. If masters are in
 * several zones, the second copy waits for a node in another zone, because in a new cluster the first zone's nodes
 * are often the only ones for a moment. One copy is enough to count as available.
 */
const zoneSpread = (zones: number) => ({
  maxSkew: 1,
  topologyKey: 'topology.kubernetes.io/zone',
  ...(zones > 1
    ? { whenUnsatisfiable: 'DoNotSchedule', minDomains: 2 }
    : { whenUnsatisfiable: 'ScheduleAnyway' }),
  labelSelector: { matchLabels: { 'k8s-app': 'kube-dns' } },
})

/**
 * Makes CoreDNS use the endpoint instead of the `kubernetes` Service, which only works once kube-proxy runs. If its
 * first request fails, CoreDNS waits for seconds. Pods may not be able to resolve an endpoint's name, and a user's own
 * pod network may not reach it, so those clusters keep the Service. Pure.
 */
export function apiEnvironment(
  { address, port }: Identity['endpoint'],
  networking: ClusterSpec['spec']['networking']['kind'],
): Variable[] {
  if (!isIP(address) || networking === 'cni') return []
  return [
    { name: 'KUBERNETES_SERVICE_HOST', value: address },
    { name: 'KUBERNETES_SERVICE_PORT', value: String(port) },
  ]
}

const paths: Record<string, string> = {
  Deployment: '/apis/apps/v1/namespaces/kube-system/deployments',
  ConfigMap: '/api/v1/namespaces/kube-system/configmaps',
  Service: '/api/v1/namespaces/kube-system/services',
  ServiceAccount: '/api/v1/namespaces/kube-system/serviceaccounts',
  ClusterRole: '/apis/rbac.authorization.k8s.io/v1/clusterroles',
  ClusterRoleBinding: '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings',
}

interface Variable {
  name: string
  value: string
}

interface PodSpec {
  topologySpreadConstraints?: unknown[]
  containers?: { env?: Variable[]; readinessProbe?: { periodSeconds?: number } }[]
}

interface Workload extends KubeObject {
  spec?: { template?: { spec?: PodSpec } }
}

/** Installs kubeadm's CoreDNS, spread over zones from the start. `zones`: how many zones have a master. */
export async function applyCoreDns(api: KubeApi, zones: number, env: readonly Variable[]): Promise<void> {
  const printed = await kubeadm([
    ...['init', 'phase', 'addon', 'coredns', '--print-manifest'],
    `--config=${kubeadmConfig}`,
  ])
  for (const object of manifestsIn(printed)) {
    const path = paths[object.kind ?? '']
    if (!path)
      throw new Error(`kubeadm's CoreDNS manifest contains a ${object.kind}, which Holdfast does not support`)
    const spec = object.kind === 'Deployment' ? object.spec?.template?.spec : undefined
    if (spec) {
      spec.topologySpreadConstraints = [zoneSpread(zones)]
      // The default is ten seconds, and a new cluster would wait that long for DNS.
      for (const container of spec.containers ?? []) {
        if (container.readinessProbe) container.readinessProbe.periodSeconds = 1
        container.env = [...(container.env ?? []), ...env]
      }
    }
    await api.patch(`${path}/${object.metadata?.name}`, object, { type: 'apply', fieldManager: 'holdfast' })
  }
}

/** kubeadm separates its documents with `---`, prints the first one on the same line, and puts remarks before it. */
const manifestsIn = (printed: string): Workload[] =>
  printed
    .split(/^---/m)
    .filter((text) => /^\s*apiVersion:/.test(text))
    .map((text) => parse(text) as Workload)
