import type { Check } from './check.ts'
import { apiserversReady, componentsStarted, corednsAvailable, kubeProxyPods } from './components.ts'
import { etcdVoters } from './etcd.ts'
import { founding } from './founding.ts'
import { balancerTargets, endpointReady, machinesRunning } from './machines.ts'
import { kubeletsReached, mastersReady, workersReady } from './nodes.ts'

/** All conditions of a working cluster, in the order in which they are usually met. Every command uses this list. */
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
