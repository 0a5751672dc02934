import type { ChangeHosts } from '../cloud.ts'
import { checkBalancers } from './check-balancer.ts'
import { foundCluster, installPrograms, joinHosts } from './create-cluster.ts'
import { uncordonHosts } from './drain.ts'
import { nameEndpoints, useEndpoint } from './endpoint.ts'
import { certifyMasters, prepareMasters, renewCertificates, startMasters } from './masters.ts'
import { addMembers, compareMembers, guardEtcd } from './members.ts'
import { removeHosts } from './remove-host.ts'
import { retireMasters } from './retire-master.ts'
import { upgradeNodes } from './upgrade.ts'
import type { Work } from './work.ts'

/** Each step can be interrupted at any point and repeated. */
const steps: Record<ChangeHosts['action'], (work: Work, nodes: readonly string[]) => Promise<void>> = {
  'install-programs': installPrograms,
  'found-cluster': foundCluster,
  'join-hosts': joinHosts,
  'prepare-masters': prepareMasters,
  'certify-masters': certifyMasters,
  'name-endpoint': nameEndpoints,
  'use-endpoint': useEndpoint,
  'add-members': addMembers,
  'start-masters': startMasters,
  'retire-master': retireMasters,
  'guard-etcd': guardEtcd,
  'renew-certificates': renewCertificates,
  'check-balancer': checkBalancers,
  'compare-members': compareMembers,
  'upgrade-node': upgradeNodes,
  'remove-host': removeHosts,
  'uncordon-hosts': uncordonHosts,
}

export const changeHosts = (work: Work, { action, nodes }: ChangeHosts): Promise<void> =>
  steps[action](work, nodes)
