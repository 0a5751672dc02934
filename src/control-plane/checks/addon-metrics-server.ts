import { runsOnThisHost } from '../../clouds/registry.ts'
import type { KubeObject } from '../../kube/api/api.ts'
import { isPlugin } from '../../spec/networking.ts'
import type { ClusterSpec } from '../../spec/types.ts'
import { type ApiCheck, failed, passed } from './check.ts'
import { withoutKubeProxy } from './components.ts'
import { type Condition, condition, isTrue } from './kube-shapes.ts'

interface ApiService extends KubeObject {
  status?: { conditions?: Condition[] }
}

/** Add-ons are installed after `up` has returned. Until then they are not reported as missing. */
const youngMs = 90_000

const imageRemedy =
  'Machines without egress cannot pull its image. If they lack it, use `holdfast load image`, or set `addons.metricsServer` to false'

export const metricsCheck: ApiCheck = {
  name: 'metrics',
  title: 'Metrics are served',
  async run(context) {
    const [services, nodes] = await Promise.all([
      context.objects<ApiService>('/apis/apiregistration.k8s.io/v1/apiservices'),
      context.nodes(),
    ])
    const service = services.find(({ metadata }) => metadata?.name === 'v1beta1.metrics.k8s.io')
    if (isTrue(service, 'Available')) return passed('metrics.k8s.io answers')
    const { kind } = context.declaration.cluster.spec.networking
    if (isPlugin(kind) && !nodes.some((node) => isTrue(node, 'Ready')))
      return passed('waiting for your pod network')
    if (context.declaration.cluster.spec.addons.kubeProxy === false) return withoutKubeProxy
    const oldest = Math.min(...nodes.map(({ metadata }) => Date.parse(metadata?.creationTimestamp ?? '')))
    if (Date.now() - oldest < youngMs) return { ...passed('metrics-server is being installed'), note: 'soon' }
    const reason = condition(service, 'Available')?.message ?? 'metrics-server is not installed yet'
    return failed(needsLocalImage(context.declaration.cluster.spec) ? `${reason}. ${imageRemedy}` : reason)
  },
}

/** Whether the cluster declares metrics-server, but its machines reach no registry to pull the image from. */
export const needsLocalImage = (spec: ClusterSpec['spec']): boolean =>
  spec.addons.metricsServer && runsOnThisHost(spec) && spec.egress === 'none' && !spec.registries
