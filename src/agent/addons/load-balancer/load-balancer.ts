import { timestamp } from '../../../base/time-limit.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import { ignoreKubeReason } from '../../../kube/api/api-transport.ts'
import { type Duty, forEach, runController } from '../../controller.ts'
import { allow, nodes } from '../../installed/access.ts'
import { ownNetwork } from '../../node/own-network.ts'
import type { WorkloadsContext } from '../../workloads/context.ts'
import { type Addon, warningEvents } from '../addon.ts'
import {
  type Assignment,
  addressAnnotation,
  addressCondition,
  addressOf,
  assignments,
  loadBalancersPath,
  poolOf,
  type Service,
  trimService,
} from './addresses.ts'

/** Lets workers read which nodes have ready endpoints of a Service. */
const manifests = allow('holdfast:load-balancer', nodes, [
  { apiGroups: ['discovery.k8s.io'], resources: ['endpointslices'], verbs: ['get', 'list', 'watch'] },
])

type Pool = (context: WorkloadsContext) => string[]

const endOfMachineRange: Pool = ({ identity }) => poolOf(ownNetwork(identity.address).cidr)

/**
 * Assigns addresses from the machine network to LoadBalancer Services. Each machine's agent announces its share.
 * @action keep-objects
 */
export const loadBalancer = (pool = endOfMachineRange): Addon => ({
  name: 'loadBalancer',
  isOn: ({ spec }) => spec.addons.loadBalancer,
  manifests: () => manifests,
  serve: (duty) => serve(duty, pool),
  async withdraw(api) {
    await forEach(await listServices(api, loadBalancersPath), async (service) => {
      if (addressOf(service) !== undefined) await setAddress(api, service, undefined)
    })
  },
})

function serve(duty: Duty, addressesOf: Pool): void {
  const { machines } = duty.context
  const warn = warningEvents(duty, 'NoAddress')
  const changes = ({ service, address }: Assignment): boolean => (address ?? addressOf(service)) !== undefined

  async function assign(watched: readonly Service[]): Promise<void> {
    const api = await duty.api()
    const taken = (await machines()).map(({ address }) => address)
    const pool = addressesOf(duty.context)
    let planned = assignments(watched, pool, taken)
    // The watch may not yet show an address that was just assigned.
    if (planned.some(changes)) planned = assignments(await listServices(api, '/api/v1/services'), pool, taken)
    await forEach(planned, async (assignment) => {
      if (duty.signal.aborted) return
      const { service, address } = assignment
      if (changes(assignment)) await setAddress(api, service, address)
      if (address !== undefined) return
      const range = `${pool[0]} to ${pool.at(-1)}`
      const wanted = service.spec?.loadBalancerIP
      await warn(
        'Service',
        service,
        `${wanted ? `${wanted} is not available in the pool` : 'no free address in the pool'} ${range}`,
      )
    })
  }

  runController<Service>(duty, 'services', assign, trimService)
}

async function listServices(api: KubeApi, path: string): Promise<Service[]> {
  const services: Service[] = []
  await api.each<Service>(path, (whole) => {
    const service = trimService(whole)
    if (service) services.push(service)
  })
  return services
}

/** Does nothing if the Service has changed since it was read. That change triggers another reconcile. */
async function setAddress(api: KubeApi, { metadata }: Service, address: string | undefined): Promise<void> {
  const lastTransitionTime = timestamp()
  const condition = address
    ? { status: 'True', reason: 'Assigned', message: address, lastTransitionTime }
    : { $patch: 'delete' }
  const patch = {
    metadata: {
      resourceVersion: metadata?.resourceVersion,
      annotations: { [addressAnnotation]: address ?? null },
    },
    status: {
      loadBalancer: { ingress: address ? [{ ip: address, ipMode: 'VIP' }] : null },
      conditions: [{ type: addressCondition, ...condition }],
    },
  }
  const path = `/api/v1/namespaces/${metadata?.namespace}/services/${metadata?.name}/status`
  await api.patch(path, patch, { type: 'strategic' }).catch(ignoreKubeReason('Conflict', 'NotFound'))
}
