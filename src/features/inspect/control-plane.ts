import { andList } from '../../spec/nearest.ts'
import { adviceFor } from './advice.ts'
import { controlPlaneComponents, type Facts } from './facts.ts'
import { anyRemains, type Dependency, someOf } from './finding.ts'
import type { Layout } from './layout.ts'

type Component = (typeof controlPlaneComponents)[number]

/** Where a component is installed, and whether it is healthy there. k3s and MicroK8s run them all in one process. */
export function instancesOf(
  component: Component,
  { nodes }: Facts,
  layout: Layout,
): { node: string; works: boolean }[] {
  if (!['k3s', 'MicroK8s'].includes(layout.distribution ?? ''))
    return layout
      .podsOf(component)
      .map(({ node, isReady }) => ({ node, works: isReady && layout.isUp(node) }))
  return nodes
    .filter(({ roles, disabled }) => roles.includes('control-plane') && !disabled.includes(component))
    .map(({ name, isUp }) => ({ node: name, works: isUp }))
}

/** One apiserver, one controller-manager and one scheduler must remain. Pure. */
export function controlPlaneDependencies(facts: Facts, layout: Layout): Dependency[] {
  if (layout.isManaged) return []
  const advice = adviceFor(facts, layout)
  const groups = Map.groupBy(controlPlaneComponents, (component) =>
    JSON.stringify(instancesOf(component, facts, layout)),
  )
  return [...groups.values()].map((components): Dependency => {
    const places = instancesOf(components[0] ?? 'kube-apiserver', facts, layout)
    const subject = andList(components)
    if (places.length === 0)
      return {
        check: 'control-plane',
        title: `Cannot determine where ${subject} ${components.length > 1 ? 'run' : 'runs'}`,
        evidence: ['No matching static pod was found, and no known provider manages the control plane'],
        remedy: advice.checkControlPlane,
        name: 'control-plane',
        suspects: layout.possibleMasters,
        isAnywhere: true,
      }
    const working = places.filter(({ works }) => works).map(({ node }) => node)
    const broken = places.filter(({ works }) => !works).map(({ node }) => node)
    const verb = components.length > 1 ? 'are' : 'is'
    return {
      check: 'control-plane',
      title: `${subject} ${verb} ${working.length > 0 ? `healthy only on ${someOf(working)}` : 'not healthy on any node'}`,
      evidence: [
        broken.length > 0
          ? `Not ready on ${someOf(broken)}`
          : `No other node runs ${components.length > 1 ? 'them' : 'it'}`,
      ],
      remedy:
        broken.length > 0
          ? 'Repair those masters; `kubectl get pods -A -o wide` shows their pods.'
          : advice.addMasters,
      holds: anyRemains(working),
    }
  })
}
