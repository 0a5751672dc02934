import { once } from '../../../base/once.ts'
import type { Machine } from '../../../core/inventory.ts'
import { isManaged } from '../../../core/plan/host-node.ts'
import { type Declaration, hostsZone } from '../../../spec/types.ts'
import { stoppedPart } from '../../../state/store/heartbeats.ts'
import { addonChecks } from '../../checks/addons.ts'
import { type ApiCheck, asWarning, type CheckResult, type ExtraChecks } from '../../checks/check.ts'
import { type ApiContext, dryRunWith, fromCache, kubeletStatsWith } from '../../checks/context.ts'
import { apiChecks } from '../../checks/list.ts'
import { runCheck } from '../../checks/run.ts'
import { withWorkingAddons } from '../host/settings.ts'
import type { Access } from '../observe/access.ts'
import type { ObservedCluster } from '../observe/observe.ts'

/** The checks that every control plane runs. */
export async function commonChecks(
  { api, readApi }: Access,
  { cluster, groups }: Declaration,
  { facts, nodes, endpoint }: ObservedCluster,
  beside: ExtraChecks | undefined,
): Promise<CheckResult[]> {
  const objects = once((path: string) => readApi(async (one) => (await one.list(fromCache(path))).items))
  // A webhook may be the reason why a declared host has no Node.
  const hosts = [
    ...nodes,
    ...(cluster.spec.hosts ?? []).filter(({ name }) => !nodes.some((node) => node.name === name)),
  ]
  const machines = hosts.map(
    (host): Machine => ({
      ...{ id: host.name, address: host.address, group: '', zone: hostsZone, bootedAt: '' },
      role: 'manifests' in host && (host.member || host.usesExternalEtcd) ? 'master' : 'node',
      state: 'unreachable' in host && host.unreachable ? 'stopped' : 'running',
    }),
  )
  // An adopted cluster's spec has the default port.
  const spec = { ...cluster.spec, api: { ...cluster.spec.api, port: endpoint.port } }
  const context: ApiContext = {
    declaration: { cluster: withWorkingAddons({ ...cluster, spec }), groups },
    objects: objects as ApiContext['objects'],
    nodes: () => context.objects('/api/v1/nodes'),
    inventory: async () => ({ groups: [], machines, volumes: [] }),
    async heartbeat(machine) {
      const stopped = nodes.find(({ name }) => name === machine)?.stopped?.join(', ')
      return {
        machine,
        at: '',
        waiting: { ...facts.get(machine)?.waiting, ...(stopped && { [stoppedPart]: stopped }) },
      }
    },
    // kubeadm's kubelets self-sign their serving certificates, so issuing them cannot fail.
    kubeletHealth: async () => 'ok',
    kubeletStats: kubeletStatsWith(api),
    dryRun: dryRunWith(api),
  }
  const run = (checks: readonly ApiCheck[]) => Promise.all(checks.map((check) => runCheck(check, context)))
  const hasAddons = [...facts.values()].some(({ settings }) => settings?.hasAddons)
  const [ofApi, ofAddons, further] = await Promise.all([
    run(apiChecks),
    run(hasAddons ? addonChecks(context.declaration) : []),
    beside?.(context, !isManaged(nodes)) ?? [],
  ])
  // Kubernetes takes five minutes to reschedule a lost host's pods.
  return [
    ...ofApi,
    ...(nodes.some(({ unreachable }) => unreachable) ? ofAddons.map(asWarning) : ofAddons),
    ...further,
  ]
}
