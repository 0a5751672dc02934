import { isDefaultClass, storageClasses } from '../../agent/addons/default-class.ts'
import { isOurs, type Service } from '../../agent/addons/load-balancer/addresses.ts'
import { runsOnThisHost } from '../../clouds/registry.ts'
import { apiServicesPath } from '../../kube/api/admission.ts'
import type { KubeObject } from '../../kube/api/api.ts'
import { type ApiService, condition, isTrue } from '../../kube/api/objects.ts'
import { isPlugin } from '../../spec/networking.ts'
import type { AddonName, ClusterSpec, Declaration } from '../../spec/types.ts'
import { type ApiCheck, type CheckOutcome, failed, notCheckedYet, outcome, passed } from './check.ts'
import { recycleBinCheck } from './recycle-bin.ts'

const loadBalancerCheck: ApiCheck = {
  name: 'load-balancer',
  title: 'Services of type LoadBalancer have addresses',
  async run(context) {
    const services = (await context.objects<Service>('/api/v1/services')).filter(isOurs)
    const waiting = services.filter(({ status }) => !status?.loadBalancer?.ingress?.length)
    return outcome(
      waiting.map(({ metadata }) => `${metadata?.namespace}/${metadata?.name} has no address`),
      services.length > 0 ? `${services.length} assigned` : 'no LoadBalancer Services',
    )
  },
}

const storageCheck: ApiCheck = {
  name: 'storage',
  title: 'Storage: a default StorageClass exists',
  async run(context) {
    const classes = await context.objects<KubeObject>(storageClasses)
    const names = classes.filter(isDefaultClass).map(({ metadata }) => metadata?.name)
    if (names.length > 0) return passed(names.join(', '))
    if (!classes.some(({ metadata }) => metadata?.name === 'standard')) return failed('none found')
    return failed('none found, so PVCs must set storageClassName')
  },
}

/** Add-ons are installed after `up` has returned. Until then they are not reported as missing. */
export const youngMs = 90_000

const imageRemedy =
  'Machines without egress cannot pull its image. If it is missing, use `holdfast load image` or set `addons.metricsServer` to false'

const metricsCheck: ApiCheck = {
  name: 'metrics',
  title: 'Metrics are served',
  async run(context) {
    const [services, nodes] = await Promise.all([
      context.objects<ApiService>(apiServicesPath),
      context.nodes(),
    ])
    const service = services.find(({ metadata }) => metadata?.name === 'v1beta1.metrics.k8s.io')
    if (isTrue(service, 'Available')) return passed('metrics.k8s.io is available')
    const { kind } = context.declaration.cluster.spec.networking
    if (isPlugin(kind) && !nodes.some((node) => isTrue(node, 'Ready'))) return withoutPodNetwork
    if (context.declaration.cluster.spec.addons.kubeProxy === false) return withoutKubeProxy
    const oldest = Math.min(...nodes.map(({ metadata }) => Date.parse(metadata?.creationTimestamp ?? '')))
    if (Date.now() - oldest < youngMs) return notCheckedYet('metrics-server is being installed')
    const reason = condition(service, 'Available')?.message ?? 'metrics-server is not installed yet'
    return failed(needsLocalImage(context.declaration.cluster.spec) ? `${reason}. ${imageRemedy}` : reason)
  },
}

/** Whether the cluster declares metrics-server, but its machines cannot reach a registry to pull the image. */
export const needsLocalImage = (spec: ClusterSpec['spec']): boolean =>
  spec.addons.metricsServer && runsOnThisHost(spec) && spec.egress === 'none' && !spec.registries

const checks: Record<AddonName, ApiCheck[]> = {
  storage: [storageCheck],
  loadBalancer: [loadBalancerCheck],
  metricsServer: [metricsCheck],
}

/** Checks for the cluster's add-ons. `up` does not wait for them. */
export const addonChecks = ({ cluster }: Declaration): ApiCheck[] =>
  (Object.keys(checks) as AddonName[])
    .filter((name) => cluster.spec.addons[name])
    .flatMap((name) => checks[name])
    .concat(cluster.spec.recycleBin ? [recycleBinCheck] : [])

/** For an unavailable component that needs Services. Holdfast cannot detect a kube-proxy replacement. */
export const withoutKubeProxy: CheckOutcome = failed(
  'not available: it needs your kube-proxy replacement',
  'left-to-user',
)

export const withoutPodNetwork: CheckOutcome = failed('waiting for your pod network', 'left-to-user')
