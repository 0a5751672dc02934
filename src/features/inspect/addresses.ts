import { type Finding, finding, someOf } from './finding.ts'
import type { InspectionContext } from './routes.ts'

/**
 * Finds API addresses that depend on one of several masters. Users and joining nodes need them, but a running cluster
 * may not, so these are warnings. Pure.
 * @param server the host in the kubeconfig
 */
export function addressFindings(known: InspectionContext, server = ''): Finding[] {
  if (known.layout.masters.length < 2) return []
  return [...vipFindings(known), ...serverFindings(known, server)]
}

function vipFindings({ facts, layout }: InspectionContext): Finding[] {
  return [...Map.groupBy(facts.vips, ({ address }) => address)].flatMap(([address, pods]) => {
    const ready = new Set(
      pods.filter(({ node, isReady }) => isReady && layout.isUp(node)).map(({ node }) => node),
    )
    if (ready.size > 1) return []
    const [carrier] = ready
    const broken = pods.map(({ node }) => node).filter((node) => node !== carrier)
    // The simulation already reports a lone kube-vip that pods depend on.
    const isUsed = facts.clients.some(({ settings }) =>
      settings.some(({ hosts }) => hosts.join() === address),
    )
    if (isUsed && broken.length === 0) return []
    const warning = finding('warning', {
      check: 'vip',
      title: `${carrier ? `Only ${carrier}` : 'No node'} can carry the API address ${address}`,
      evidence: [
        broken.length > 0 ? `kube-vip is not ready on ${someOf(broken)}` : 'No other node runs kube-vip',
        'Without this address, kubeconfigs that use it fail, and nodes cannot join through it',
      ],
      remedy:
        broken.length > 0
          ? 'Repair those kube-vip pods; `kubectl logs` shows their errors.'
          : 'Run kube-vip on every master.',
    })
    return [{ ...warning, nodes: [...ready] }]
  })
}

function serverFindings({ facts, layout }: InspectionContext, server: string): Finding[] {
  const owner = layout.ownerOf(server)
  // A kubelet may report the VIP that its node currently holds.
  if (!owner || facts.vips.some(({ address }) => address === server)) return []
  const warning = finding('warning', {
    check: 'kubeconfig',
    title: `This kubeconfig reaches the API only through ${owner} (${server})`,
    evidence: ['It stops working with that node, even if the cluster survives'],
    remedy: 'Point its `server` at a load balancer, or keep a context for each master.',
  })
  return [{ ...warning, nodes: [owner] }]
}
