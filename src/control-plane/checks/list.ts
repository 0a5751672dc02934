import { nothingBlocks } from './admission.ts'
import type { ApiCheck, Check } from './check.ts'
import { apiserversReady, componentsStarted, corednsAvailable, kubeProxyPods } from './components.ts'
import { apiServices, nodeConditions, noStuckNamespaces } from './conditions.ts'
import { etcdVoters, founding } from './etcd.ts'
import { portsAreFree } from './host-ports.ts'
import { balancerTargets, endpointReady, machinesRunning } from './machines.ts'
import { kubeletsReached, mastersReady, workersReady } from './nodes.ts'
import { builtInRoles } from './roles.ts'

/** The conditions of a working cluster with seats, in the order in which they are usually met. */
export const clusterChecks: readonly Check[] = [
  machinesRunning,
  founding,
  etcdVoters('main'),
  etcdVoters('events'),
  endpointReady,
  balancerTargets,
  mastersReady,
  workersReady,
  apiserversReady,
  componentsStarted,
  kubeletsReached,
  kubeProxyPods,
  corednsAvailable,
]

/** What `validate` asks of the API, with any control plane. */
export const apiChecks: readonly ApiCheck[] = [
  nothingBlocks,
  builtInRoles,
  nodeConditions,
  apiServices,
  noStuckNamespaces,
  portsAreFree,
]
