import { type Duty, forEach, runController } from '../../agent/controller.ts'
import { ownNetwork } from '../../agent/own-network.ts'
import type { KubeApi } from '../../controlplane/api.ts'
import type { Addon, Manifest } from '../addon.ts'
import { warningEvents } from '../warning-events.ts'
import { addressAnnotation, addressOf, assignments, poolOf, type Service } from './addresses.ts'

const group = 'rbac.authorization.k8s.io'
const role = { apiGroup: group, kind: 'ClusterRole', name: 'holdfast:load-balancer' }

/** Lets workers read which nodes have ready endpoints of a Service. */
const manifests: readonly Manifest[] = [
  {
    apiVersion: `${group}/v1`,
    kind: 'ClusterRole',
    metadata: { name: role.name },
    rules: [
      { apiGroups: ['discovery.k8s.io'], resources: ['endpointslices'], verbs: ['get', 'list', 'watch'] },
    ],
  },
  {
    apiVersion: `${group}/v1`,
    kind: 'ClusterRoleBinding',
    metadata: { name: role.name },
    roleRef: role,
    subjects: [{ apiGroup: group, kind: 'Group', name: 'system:nodes' }],
  },
]

/**
 * Assigns addresses from the machines' network to Services of type LoadBalancer. `carry.ts` adds them to a machine.
 */
export const loadBalancer: Addon = {
  name: 'loadBalancer',
  manifests: () => manifests,
  serve,
  async withdraw(api) {
    const { items } = await api.list<Service>('/api/v1/services')
    await forEach(items, async (service) => {
      if (addressOf(service) !== undefined) await setAddress(api, service, null)
    })
  },
}

function serve(duty: Duty): void {
  const { identity } = duty.context
  const warn = warningEvents(duty, 'NoAddress')
  runController<Service>(duty, 'services', async (services) => {
    const machines = (await duty.context.machines()).map(({ address }) => address)
    const pool = poolOf(ownNetwork(identity.address).cidr)
    await forEach(assignments(services, pool, machines), async ({ service, address }) => {
      if (address !== undefined) return await setAddress(await duty.api(), service, address)
      const range = `${pool[0]} to ${pool.at(-1)}`
      const wanted = service.spec?.loadBalancerIP
      await warn(
        'Service',
        service,
        `${wanted ? `${wanted} is not free among` : 'all are taken of'} ${range}`,
      )
    })
  })
}

async function setAddress(api: KubeApi, { metadata }: Service, address: string | null): Promise<void> {
  const ingress = address === null ? null : [{ ip: address, ipMode: 'VIP' }]
  await api.patch(`/api/v1/namespaces/${metadata?.namespace}/services/${metadata?.name}/status`, {
    metadata: { annotations: { [addressAnnotation]: address } },
    status: { loadBalancer: { ingress } },
  })
}
