import { setTimeout as sleep } from 'node:timers/promises'
import { nodeLeasesPath } from '../src/base/constants.ts'
import { messageOf } from '../src/base/errors.ts'
import { mapLimit } from '../src/base/pool.ts'
import { timestamp } from '../src/base/time-limit.ts'
import { retry } from '../src/base/until.ts'
import { reportedConfig } from '../src/control-plane/kubeadm/observe/sample.ts'
import { isKubeReason, type KubeApi } from '../src/kube/api/api.ts'
import { renewAfterMs, reportAnnotation, reportFormat, reportIn } from '../src/kube/api/node-report.ts'
import type { Node } from '../src/kube/api/objects.ts'
import { listNodes, nameOf, nodePath, whyNotReady } from '../src/kube/kubeadm/nodes.ts'
import type { StandIn } from './stand-in-hosts.ts'

/** Kubernetes gives up on a Node after 50 s. */
const renewEveryMs = 10_000
const requestsAtOnce = 4
const retrying = { timeoutMs: 180_000, everyMs: 2_000 }

export interface StandInNodes {
  add(standIns: readonly StandIn[]): Promise<void>
  stop(): Promise<void>
}

/**
 * Does what the stand-ins' kubelets and agents would: registers copies of a real worker's Node, and renews their
 * Leases, status and reports.
 */
export function standInNodes(api: KubeApi, worker: string, say: (text: string) => void): StandInNodes {
  const copies = new Map<string, () => Node>()
  const stopping = new AbortController()
  const warn = (error: unknown): void => say(`cannot renew a stand-in's Node: ${messageOf(error)}`)
  const renewing = (async () => {
    while (!stopping.signal.aborted) {
      await mapLimit((await listNodes(api).catch(warn)) ?? [], requestsAtOnce, async (node) => {
        const copy = copies.get(nameOf(node))
        if (copy) await renew(api, node, copy()).catch(warn)
      })
      await sleep(renewEveryMs, undefined, { signal: stopping.signal }).catch(() => {})
    }
  })()
  return {
    async add(standIns) {
      const real = await retry(async () => {
        const node = await api.get<Node>(nodePath(worker))
        if (reportedConfig(node)) return node
        throw new Error(`${worker} reports no \`config\`: ${node.metadata?.annotations?.[reportAnnotation]}`)
      }, retrying)
      for (const standIn of standIns) {
        const { name } = standIn
        await create(api, '/api/v1/nodes', copyOf(real, standIn))
        await create(api, nodeLeasesPath, { metadata: { name }, spec: leaseOf(name) })
        copies.set(name, () => copyOf(real, standIn))
      }
    },
    stop() {
      stopping.abort()
      return renewing
    },
  }
}

/** It has the real agent's checksum, so Holdfast skips a stand-in only if it would skip a real worker. */
function copyOf({ metadata, status }: Node, { name, internalIp: address }: StandIn): Node {
  const report = reportIn(metadata?.annotations ?? {})
  const config = report?.config && { ...report.config, address }
  return {
    metadata: {
      name,
      labels: { ...metadata?.labels, 'kubernetes.io/hostname': name },
      annotations: {
        [reportAnnotation]: reportFormat.write({ ...report, at: timestamp(Date.now()), config }),
      },
    },
    status: { ...status, addresses: [{ type: 'InternalIP', address }] },
  }
}

/** A request that timed out may have been applied. */
const create = (api: KubeApi, path: string, object: object): Promise<unknown> =>
  retry(
    () =>
      api
        .create(path, object)
        .catch((error) => isKubeReason(error, 'AlreadyExists') || Promise.reject(error)),
    retrying,
  )

async function renew(api: KubeApi, node: Node, { metadata, status }: Node): Promise<void> {
  const name = nameOf(node)
  await api.patch(`${nodeLeasesPath}/${name}`, { spec: leaseOf(name) })
  // After its Lease has expired, a Node stays unready until its status is posted again.
  if (whyNotReady(node)) await api.patch(`${nodePath(name)}/status`, { status })
  const report = reportIn(node.metadata?.annotations ?? {})
  if (!report || Date.now() - Date.parse(report.at) >= renewAfterMs(report))
    await api.patch(nodePath(name), { metadata })
}

/** The API accepts this time only with microseconds. */
const leaseOf = (name: string): object => ({
  holderIdentity: name,
  leaseDurationSeconds: 40,
  renewTime: new Date().toISOString().replace('Z', '000Z'),
})
