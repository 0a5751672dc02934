import type { KubeApi } from '../../kube/api/api.ts'
import type { Networking } from '../../kube/smoke-test/connections.ts'
import { nextNodePair } from '../../kube/smoke-test/nodes.ts'
import {
  longTimeouts,
  type PodStepsResult,
  runPodSteps,
  runSmokeTest,
} from '../../kube/smoke-test/smoke-test.ts'
import { adminConf } from '../context.ts'
import { ownApi } from '../node/own-api.ts'

export interface SmokeTestRequest {
  networking: Networking
  /** The node whose turn it is. If it cannot take a pod, the next one by name is tried. */
  from: string
  /** Skips the steps for Secrets and namespaces. */
  podsOnly?: boolean
}

export const runRequest = (
  api: KubeApi,
  { networking, from, podsOnly }: SmokeTestRequest,
): Promise<PodStepsResult> =>
  (podsOnly ? runPodSteps : runSmokeTest)(api, {
    networking,
    limits: longTimeouts,
    choose: (nodes) => nextNodePair(nodes, from),
  })

/** The coordinating master's smoke test of one node. */
export async function smokeTestNode(request: SmokeTestRequest): Promise<PodStepsResult> {
  const api = await ownApi(adminConf)()
  return runRequest(api, request).finally(() => api.close())
}
