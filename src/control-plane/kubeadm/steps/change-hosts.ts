import type { ChangeHosts } from '../../../core/steps.ts'
import { checkBalancers } from './balancer.ts'
import { bootstrapCluster, installBinaries, joinHosts } from './create-cluster.ts'
import { uncordonHosts } from './drain.ts'
import { nameEndpoints, useEndpoint } from './endpoint.ts'
import { guardEtcd, restoreEtcd } from './guard-etcd.ts'
import { configureKubeProxy } from './kube-proxy.ts'
import { sealLeftovers } from './leftovers.ts'
import { certifyMasters, prepareMasters, prepareSpares, renewCertificates, startMasters } from './masters.ts'
import { addMembers, compareData } from './members.ts'
import { removeHosts } from './remove-host.ts'
import { retireMasters } from './retire-master.ts'
import { revertKubelets } from './revert-kubelet.ts'
import { configureHosts, recordSettings } from './settings.ts'
import { spreadDns } from './spread-dns.ts'
import { configurePower, copyAgents, startAgents } from './start-agents.ts'
import { type StepContext, waitingForApi } from './step-context.ts'
import { restoreEndpoint, restoreHosts, undoMasters } from './undo.ts'
import { upgradeControlPlanes, upgradeNodes } from './upgrade.ts'

/** Each step can be interrupted at any point and repeated. */
const steps: Record<
  ChangeHosts['action'],
  (context: StepContext, nodes: readonly string[]) => Promise<void>
> = {
  'install-programs': installBinaries,
  'found-cluster': bootstrapCluster,
  'join-hosts': joinHosts,
  'prepare-masters': prepareMasters,
  'prepare-spares': prepareSpares,
  'certify-masters': certifyMasters,
  'name-endpoint': nameEndpoints,
  'use-endpoint': useEndpoint,
  'add-members': addMembers,
  'start-masters': startMasters,
  'retire-master': retireMasters,
  'encrypt-leftovers': sealLeftovers,
  'guard-etcd': guardEtcd,
  'renew-certificates': renewCertificates,
  'check-balancer': checkBalancers,
  'compare-members': compareData,
  'spread-dns': spreadDns,
  'upgrade-control-plane': upgradeControlPlanes,
  'upgrade-node': (context, nodes) =>
    (context.goesBack === 'revert' ? revertKubelets : upgradeNodes)(context, nodes),
  'configure-host': configureHosts,
  'record-settings': recordSettings,
  'configure-kube-proxy': configureKubeProxy,
  'configure-power': configurePower,
  'remove-host': removeHosts,
  'uncordon-hosts': uncordonHosts,
  'copy-agent': copyAgents,
  'start-agent': startAgents,
  'restore-etcd': restoreEtcd,
  'restore-endpoint': restoreEndpoint,
  'undo-master': undoMasters,
  'restore-hosts': restoreHosts,
}

export const changeHosts = (
  context: StepContext,
  { action, nodes, taints, goesBack }: ChangeHosts,
): Promise<void> => steps[action]({ ...waitingForApi(context), taints, goesBack }, nodes)
