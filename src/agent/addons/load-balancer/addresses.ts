import { sha256Of } from '../../../base/digest.ts'
import type { KubeObject } from '../../../kube/api/api.ts'
import { formatIpv4, loadBalancerRange, tryRange } from '../../../spec/cidr.ts'

/** Decides which Service gets which address and which machine announces it. Pure. */

/**
 * Marks Services whose address comes from this add-on, because other load balancers may use the same range. It is a
 * condition whose message is the address: the status survives `kubectl replace`, and a Service's owner cannot write it.
 */
export const addressCondition = 'holdfast.dev/LoadBalancerAddress'
/** The equivalent marker that older agents use. */
export const addressAnnotation = 'holdfast.dev/load-balancer-address'

export const loadBalancersPath = '/api/v1/services?fieldSelector=spec.type%3DLoadBalancer'

export interface Service extends KubeObject {
  spec?: {
    type?: string
    externalTrafficPolicy?: string
    loadBalancerClass?: string
    loadBalancerIP?: string
    externalIPs?: string[]
  }
  status?: {
    loadBalancer?: { ingress?: { ip?: string }[] }
    conditions?: { type: string; message?: string }[]
  }
}

interface ManagedFields {
  manager?: string
  fieldsV1?: { 'f:status'?: { 'f:loadBalancer'?: { 'f:ingress'?: object } } }
}

/** After `kubectl replace`, this is the only trace of an older agent. A field manager is named after its user agent. */
const wroteIngress = ({ manager, fieldsV1 }: ManagedFields): boolean =>
  manager === 'holdfast' && fieldsV1?.['f:status']?.['f:loadBalancer']?.['f:ingress'] !== undefined

/** A Service's owner can write anything into the annotation. No address is this long. */
const maxAddressLength = 64

/** Trims a Service to the fields that are used; undefined if it cannot have an external address. */
export function trimService({ metadata = {}, spec = {}, status = {} }: Service): Service | undefined {
  const { type, externalTrafficPolicy, loadBalancerClass, loadBalancerIP, externalIPs } = spec
  if (type !== 'LoadBalancer' && !externalIPs?.length) return undefined
  const { name, namespace, uid, resourceVersion, creationTimestamp, deletionTimestamp } = metadata
  const { managedFields, annotations } = { managedFields: [] as ManagedFields[], ...metadata }
  const isUnmarked = !status.conditions?.some((condition) => condition.type === addressCondition)
  const traced =
    isUnmarked && managedFields.some(wroteIngress) ? status.loadBalancer?.ingress?.[0]?.ip : undefined
  const given = annotations?.[addressAnnotation] ?? traced
  return {
    metadata: {
      ...{ name, namespace, uid, resourceVersion, creationTimestamp, deletionTimestamp },
      annotations: given ? { [addressAnnotation]: given.slice(0, maxAddressLength) } : {},
    } as NonNullable<Service['metadata']>,
    spec: { type, externalTrafficPolicy, loadBalancerClass, loadBalancerIP, externalIPs },
    status,
  }
}

const marksOf = ({ metadata, status }: Service): (string | undefined)[] => [
  status?.conditions?.find(({ type }) => type === addressCondition)?.message,
  metadata?.annotations?.[addressAnnotation],
]

const shownBy = ({ status }: Service): string[] =>
  (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? [])

/** The address this add-on assigned to a Service; undefined if there is none or another load balancer assigned it. */
export function addressOf(service: Service): string | undefined {
  if (service.spec?.type !== 'LoadBalancer' || service.spec.loadBalancerClass !== undefined) return undefined
  return marksOf(service).find((mark) => mark !== undefined && shownBy(service).includes(mark))
}

/** The load balancer address pool of a CIDR such as 10.213.0.0/24, without the broadcast address. */
export function poolOf(machineCidr: string): string[] {
  const range = tryRange(machineCidr)
  if (!range) return []
  const { first, last } = loadBalancerRange(range)
  return Array.from({ length: last - first }, (_, index) => formatIpv4(first + index))
}

export interface Assignment {
  service: Service
  /** undefined if there is no free one. */
  address: string | undefined
}

/**
 * Assigns addresses to pending Services, oldest first. An address in any Service's status or `externalIPs` is not free.
 * If two Services have the same address, another load balancer's Service keeps it, or else the older one. A Service
 * that lost a marker is assigned its own address again.
 * @param taken machine addresses
 */
export function assignments(
  services: readonly Service[],
  pool: readonly string[],
  taken: readonly string[],
): Assignment[] {
  const used = new Set([...taken, ...services.filter((service) => !isOurs(service)).flatMap(shownBy)])
  const waiting: Service[] = []
  const unmarked: Assignment[] = []
  for (const service of services.filter(isOurs).sort(byAge)) {
    const address = addressOf(service)
    if (address !== undefined && pool.includes(address) && !used.has(address)) {
      used.add(address)
      if (marksOf(service).some((mark) => mark !== address)) unmarked.push({ service, address })
    } else waiting.push(service)
  }
  // A Service's owner can list any external address. So such an address is not assigned to new Services, but an
  // existing Service keeps it.
  const external = new Set(services.flatMap(({ spec }) => spec?.externalIPs ?? []))
  const fresh = waiting.map((service) => {
    const { loadBalancerIP: wanted, externalIPs: own = [] } = service.spec ?? {}
    const isFree = (one: string): boolean => !used.has(one) && (!external.has(one) || own.includes(one))
    // A Service that was restored without its status still has the annotation.
    const former = pool.filter((one) => marksOf(service).includes(one))
    const address = [...former, ...pool].find((one) => isFree(one) && (!wanted || one === wanted))
    if (address !== undefined) used.add(address)
    return { service, address }
  })
  return [...unmarked, ...fresh]
}

/**
 * Returns false for Services that are being deleted and for those of another load balancer, recognized by their class
 * or address.
 */
export const isOurs = (service: Service): boolean =>
  service.spec?.type === 'LoadBalancer' &&
  service.metadata?.deletionTimestamp === undefined &&
  service.spec.loadBalancerClass === undefined &&
  (!service.status?.loadBalancer?.ingress?.length || addressOf(service) !== undefined)

function byAge(one: Service, other: Service): number {
  const ageOf = ({ metadata }: Service) => `${metadata?.creationTimestamp} ${metadata?.uid}`
  return ageOf(one) < ageOf(other) ? -1 : 1
}

/** A machine that can announce addresses. */
export interface Announcer {
  name: string
  /** Milliseconds since 1970; undefined while the node is not Ready. */
  readySince: number | undefined
}

/** A node is Ready a few moments before it forwards traffic to Services. */
const settledMs = 10_000

/**
 * Chooses the machine that announces an address. Every machine makes the same choice independently, and losing one
 * moves only its own addresses (rendezvous hashing). If no node has been Ready for long enough, any node is
 * eligible.
 * @param withEndpoints only these machines are eligible; undefined for all
 */
export function announcerOf(
  address: string,
  machines: readonly Announcer[],
  now: number,
  withEndpoints?: ReadonlySet<string>,
): string | undefined {
  const able = machines.filter(({ name }) => withEndpoints?.has(name) ?? true)
  const ready = able.filter(({ readySince }) => readySince !== undefined)
  const settled = ready.filter(({ readySince = now }) => now - readySince >= settledMs)
  const weights = [settled, ready, able]
    .find((some) => some.length > 0)
    ?.map(({ name }) => ({ name, weight: sha256Of(`${address} ${name}`) }))
  return weights?.reduce((best, one) => (one.weight > best.weight ? one : best)).name
}

/**
 * Lines for `ip -force -batch -` that remove and add addresses. The last one makes the kernel announce the new ones.
 * @param label identifies our addresses on the device, because another load balancer may have some there too
 */
export function addressCommands(
  { device, label, mac }: { device: string; label: string; mac: string },
  present: readonly string[],
  wanted: readonly string[],
): string[] {
  const fresh = wanted.filter((address) => !present.includes(address))
  const stale = present.filter((address) => !wanted.includes(address))
  return [
    ...stale.map((address) => `address del ${address}/32 dev ${device}`),
    ...fresh.map((address) => `address add ${address}/32 dev ${device} label ${label}`),
    // `arp_notify` is set, so setting the hardware address, even to the same value, announces the device's addresses.
    ...(fresh.length > 0 ? [`link set dev ${device} address ${mac}`] : []),
  ]
}
