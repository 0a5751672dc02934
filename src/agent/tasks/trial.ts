import { inTurn } from '../../kube/trial/nodes.ts'
import { patientLimits, runTrial, type TrialResult } from '../../kube/trial/trial.ts'
import { adminConf } from '../kubernetes.ts'
import { ownApi } from '../node/own-api.ts'

export interface TrialQuestion {
  clusterDomain: string
  /** The node whose turn it is. If it cannot take a pod, the next one by name is tried. */
  from: string
}

/** The coordinating master's trial of one node. */
export async function tryOneNode({ clusterDomain, from }: TrialQuestion): Promise<TrialResult> {
  const api = await ownApi(adminConf)()
  const options = { clusterDomain, limits: patientLimits }
  return runTrial(api, { ...options, choose: (nodes) => inTurn(nodes, from) }).finally(() => api.close())
}
