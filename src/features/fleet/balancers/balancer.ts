import type { Problem } from '../../../base/errors.ts'
import type { Node, Service } from '../../../kube/api/objects.ts'
import type { Backend, FleetFrontend } from '../../../kube/balancer/fleet-balancer.ts'
import type { Operation } from '../../../operations/operation.ts'
import { balancerBackends, balancerKindOf, nodeBackends } from '../addresses.ts'
import type { Session } from '../operations/session.ts'
import type { DeclaredFleet, Exposed } from '../records.ts'
import { declaredPool } from '../traits.ts'

/** The fleet load balancer: one address per exposed Service. It routes to every member, so it works without the hub. */
export interface FleetBalancer {
  /** Preflight checks. Changes nothing. */
  check(session: Session, fleet: DeclaredFleet): Promise<Problem[]>
  /** Chooses the frontend port for this Service port. */
  choosePort(
    operation: Operation,
    fleet: DeclaredFleet,
    port: number,
    taken: readonly number[],
  ): Promise<number>
  /** It is internal to a network, so the members' load balancers should not be public. */
  isPrivate?(fleet: DeclaredFleet): Promise<boolean>
  /** @param isQuick checks only its health, and not what is left to clean up */
  observe(session: Session, fleet: DeclaredFleet, isQuick?: boolean): Promise<FleetBalancerState>
  /** Reconciles the load balancer with the fleet spec, or removes it if nothing is exposed. Idempotent. */
  set(session: Session, fleet: DeclaredFleet): Promise<void>
}

interface FleetBalancerState {
  /** False while a reachable member has no address for a Service. */
  isComplete: boolean
  /** `set` would change nothing. */
  isCurrent: boolean
  /** Problems that are not configuration drift. */
  problems: string[]
}

export const exposedOf = ({ apps }: DeclaredFleet): Exposed[] =>
  apps.flatMap(({ exposed }) => exposed).toSorted((one, other) => one.frontPort - other.frontPort)

/** Returns a function that finds a member's backends for a Service port, or undefined if the member is unreachable. */
export function backendsFinder(
  { reached, traits }: Session,
  fleet: DeclaredFleet,
): (member: string, exposed: Exposed) => Promise<Backend[] | undefined> {
  const kind = balancerKindOf(fleet)
  const nodes = new Map<string, Node[]>()
  return async (member, { namespace, service: name, port }) => {
    const api = reached.get(member)?.api
    if (!api) return undefined
    const service = (await api.tryGet<Service>(`/api/v1/namespaces/${namespace}/services/${name}`)) ?? {}
    const balanced = kind === 'address' ? [] : balancerBackends(member, service, kind)
    if (balanced.length > 0 || kind === 'dns' || traits.get(member)?.isLocal) return balanced
    if (!nodes.has(member)) nodes.set(member, (await api.list<Node>('/api/v1/nodes')).items)
    const pool = declaredPool(traits.get(member)).map((host) => host.name)
    return nodeBackends(member, service, port, nodes.get(member) ?? [], pool)
  }
}

/** For HAProxy. An unreachable member keeps its recorded addresses. */
export async function desiredFrontends(
  session: Session,
  fleet: DeclaredFleet,
  recorded: readonly FleetFrontend[],
): Promise<{ doors: FleetFrontend[]; isComplete: boolean }> {
  const backendsOn = backendsFinder(session, fleet)
  let isComplete = true
  const doors: FleetFrontend[] = []
  for (const exposed of exposedOf(fleet)) {
    const { frontPort, port } = exposed
    const former = recorded.find((door) => door.frontPort === frontPort)?.backends ?? []
    const found = await Promise.all(fleet.members.map((member) => backendsOn(member, exposed)))
    if (found.some((backends) => backends?.length === 0)) isComplete = false
    const backends = fleet.members.flatMap(
      (name, at) => found[at] ?? former.filter(({ member }) => member === name),
    )
    doors.push({ frontPort, port, backends })
  }
  return { doors, isComplete }
}
