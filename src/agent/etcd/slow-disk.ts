import { setTimeout as sleep } from 'node:timers/promises'
import { fasterVoter, isSlow, meanSyncMs, type Syncs } from '../../core/quorum/slow-disk.ts'
import { type EtcdClient, etcdClient } from '../../kube/etcd/client.ts'
import type { Gate, Remedy } from '../actions/gate.ts'
import { recordEvent } from '../events/record.ts'
import { tick } from '../tick.ts'
import { readEtcdClientPki } from './client-pki.ts'

const pollIntervalMs = 3_000

/**
 * Every write waits for the leader's disk, and etcd keeps a leader as long as its heartbeats arrive. So a leader
 * whose disk is much slower than another voter's transfers leadership. Never returns.
 * @param ownUrl the client URL of this master's `main` etcd member
 */
export async function leaveSlowDisk(gate: Gate, ownUrl: () => string): Promise<never> {
  for (;;) {
    // Other parts of the agent handle a member that is down or restarting.
    await watchWhileItLeads(gate, ownUrl).catch(() => {})
    await sleep(pollIntervalMs)
  }
}

async function watchWhileItLeads(gate: Gate, ownUrl: () => string): Promise<never> {
  const tls = await readEtcdClientPki()
  const own = etcdClient({ ...tls, endpoints: [ownUrl()] })
  const open = (url: string): EtcdClient =>
    etcdClient({ ...tls, endpoints: [url], timeoutMs: pollIntervalMs })
  try {
    for (let before: Syncs | undefined; ; await tick(pollIntervalMs)) {
      const { memberId, leaderId } = await own.status()
      const now = memberId === leaderId ? await syncsOf(own) : undefined
      const isSlowHere = isSlow(meanSyncMs(before, now))
      await gate.attempt('move-leader', isSlowHere ? await findFasterVoter(own, memberId, open) : undefined)
      before = now
    }
  } finally {
    own.close()
  }
}

/** Measures all voters during the same interval. */
async function findFasterVoter(
  own: EtcdClient,
  ownId: string,
  open: (url: string) => EtcdClient,
): Promise<Remedy | undefined> {
  const { members } = await own.memberList({ linearizable: false })
  const measure = async (client: EtcdClient): Promise<number | undefined> => {
    const before = await syncsOf(client)
    await sleep(pollIntervalMs)
    return meanSyncMs(before, await syncsOf(client))
  }
  const others = members
    .filter(({ id, isLearner, clientUrls }) => id !== ownId && !isLearner && clientUrls.length > 0)
    .map(async ({ id, name, clientUrls: [url = ''] }) => {
      const client = open(url)
      const meanMs = await measure(client).catch(() => undefined)
      client.close()
      return { id, name, meanMs }
    })
  const [ownMs, voters] = await Promise.all([measure(own), Promise.all(others)])
  const next = fasterVoter(ownMs, voters)
  if (!next) return undefined
  const reason = `fsync takes ${ownMs?.toFixed(0)} ms here and ${next.meanMs?.toFixed(0)} ms on ${next.name}`
  return {
    reason,
    cause: 'slow disk',
    async act() {
      await own.moveLeader(next.id)
      recordEvent('EtcdDiskSlow', `transferred etcd leadership to ${next.name}: ${reason}`)
    },
  }
}

async function syncsOf(client: EtcdClient): Promise<Syncs | undefined> {
  const metrics = await client.metrics()
  const value = (ending: string): number =>
    Number(new RegExp(`^etcd_disk_wal_fsync_duration_seconds_${ending} (\\S+)$`, 'm').exec(metrics)?.[1])
  const syncs = { count: value('count'), seconds: value('sum') }
  return Number.isFinite(syncs.count + syncs.seconds) ? syncs : undefined
}
