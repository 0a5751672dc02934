import type { Addon } from '../../../agent/addons/addon.ts'
import { type Duty, forEach, runController } from '../../../agent/controller.ts'
import { controlPlaneTaint } from '../../../kube/api/master-taint.ts'
import type { Node } from '../../../kube/api/objects.ts'
import { account, onEveryMaster } from './objects.ts'

const name = 'aws-cloud-controller-manager'
/** Releases by Kubernetes minor version. Some releases have no image. */
const releases: Record<string, string> = { '1.35': '1.35.2', '1.36': '1.36.1', '1.37': '1.37.0' }
const port = 10258
const excluded = 'node.kubernetes.io/exclude-from-external-load-balancers'

/**
 * Creates AWS load balancers for Services. The other controllers are disabled, because the agents already initialize
 * and delete nodes.
 */
export const loadBalancer: Addon = {
  name: 'loadBalancer',
  isOn: ({ spec }) => spec.addons.loadBalancer,
  runsPods: true,
  manifests: ({ metadata, spec }) => [
    ...account(name, [
      ['', 'services', 'get list watch update patch'],
      ['', 'services/status', 'update patch'],
      ['', 'nodes', 'get list watch'],
      ['', 'events', 'create update patch'],
    ]),
    onEveryMaster(name, {
      containers: [
        {
          name,
          image: `registry.k8s.io/provider-aws/cloud-controller-manager:v${releaseFor(spec.kubernetesVersion)}`,
          args: [
            '--cloud-provider=aws',
            `--cluster-name=${metadata.name}`,
            '--controllers=service-lb-controller',
            '--configure-cloud-routes=false',
            '--bind-address=127.0.0.1',
            `--secure-port=${port}`,
            // Only health checks use it, and they need no authentication.
            '--authentication-skip-lookup',
          ],
          livenessProbe: {
            httpGet: { host: '127.0.0.1', path: '/healthz', port, scheme: 'HTTPS' },
            initialDelaySeconds: 15,
            timeoutSeconds: 15,
          },
        },
      ],
    }),
  ],
  serve,
}

function releaseFor(kubernetesVersion: string): string | undefined {
  return releases[kubernetesVersion.replace(/\.\d+$/, '')]
}

/** @action keep-objects */
function serve(duty: Duty): void {
  runController<Node>(duty, 'nodes', (nodes) =>
    forEach(exclusionLabelChanges(nodes), async ({ node, label }) => {
      await (await duty.api()).patch(`/api/v1/nodes/${node}`, { metadata: { labels: { [excluded]: label } } })
    }),
  )
}

/**
 * Tainted masters get no Service traffic, so their node ports can stay closed. Returns the nodes whose label must
 * change. Pure.
 */
export function exclusionLabelChanges(nodes: readonly Node[]): { node: string; label: '' | null }[] {
  return nodes.flatMap(({ metadata, spec }) => {
    if (metadata?.labels?.['node-role.kubernetes.io/control-plane'] === undefined) return []
    const keepsPodsAway = spec?.taints?.some(({ key }) => key === controlPlaneTaint.key) ?? false
    const isExcluded = metadata.labels[excluded] !== undefined
    return keepsPodsAway === isExcluded
      ? []
      : [{ node: metadata.name ?? '', label: keepsPodsAway ? '' : null }]
  })
}
