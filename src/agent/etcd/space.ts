import { statfs } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../common/errors.ts'
import { timeLimitMs } from '../../common/time-limit.ts'
import { type EtcdClient, EtcdError, etcdClient } from '../../etcd/client.ts'
import { clientUrl } from '../../etcd/names.ts'
import { isNearlyFull, toDefragment } from '../../quorum/space.ts'
import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import { diskPart } from '../../store/heartbeats.ts'
import type { AgentContext } from '../context.ts'
import { readSeats } from './claim.ts'
import { readEtcdClientPki } from './pki.ts'
import { mountPoint } from './volumes.ts'

const lookEveryMs = 60_000
const lookAtDiskEveryMs = 10_000
/** etcd writes its log in files of 64 MiB, and ends when there is no space for the next one. */
const leastFree = 256 * 2 ** 20

/** One client for each seat's member. The caller closes them. */
export async function seatClients(
  cluster: string,
  etcd: EtcdName,
  seats: readonly string[],
): Promise<{ seat: string; client: EtcdClient }[]> {
  const tls = await readEtcdClientPki()
  return seats.map((seat) => ({
    seat,
    client: etcdClient({ ...tls, endpoints: [clientUrl(cluster, etcd, seat)] }),
  }))
}

/** Reports when a disk of this master's members is nearly full, before and after that ends them. */
export async function watchDisks({ identity, say }: AgentContext): Promise<never> {
  for (;;) {
    for (const etcd of ETCD_NAMES) {
      // Not mounted yet.
      const disk = await statfs(mountPoint(etcd)).catch(() => undefined)
      const free = disk ? disk.bavail * disk.bsize : leastFree
      const left = `${identity.machineId} has only ${Math.round(free / 2 ** 20)} MiB left on its disk`
      say(diskPart(etcd), free < leastFree ? left : undefined)
    }
    await sleep(lookAtDiskEveryMs)
  }
}

/** While this master has the duties, it returns etcd's unused space, and frees an etcd that is full. */
export async function keepSpace(context: AgentContext, signal: AbortSignal): Promise<void> {
  const rest = (): Promise<void> => sleep(lookEveryMs, undefined, { signal }).catch(() => {})
  for (await rest(); !signal.aborted; await rest())
    for (const etcd of ETCD_NAMES)
      context.say(`space of etcd ${etcd}`, await look(context, etcd).catch(messageOf))
}

async function look(context: AgentContext, etcd: EtcdName): Promise<string | undefined> {
  const seats = (await readSeats(context)).map(({ record }) => record.seat)
  const members = await seatClients(context.identity.cluster, etcd, seats)
  try {
    const clients = members.map(({ client }) => client)
    return await freeSpace(clients, context.cluster.spec.etcd[etcd].quotaBytes)
  } finally {
    for (const { client } of members) client.close()
  }
}

/** Seats keep their records after they were removed, and other parts report members that are silent. */
async function answeringAmong(clients: readonly EtcdClient[]) {
  const answers = await Promise.allSettled(
    clients.map(async (client) => ({ client, ...(await client.status()) })),
  )
  return answers
    .flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []))
    .map(({ client, dbSizeBytes, dbSizeInUseBytes, leaderId, memberId, revision }) => ({
      client,
      memberId,
      revision,
      sizeBytes: dbSizeBytes,
      inUseBytes: dbSizeInUseBytes,
      leads: leaderId === memberId,
    }))
}

/**
 * Defragments the members that need it. etcd refuses writes once a member's file reaches the quota, until the alarm is
 * disarmed. Then this also compacts old revisions first.
 * @returns why it is still full, if nothing could be freed.
 */
export async function freeSpace(
  clients: readonly EtcdClient[],
  quotaBytes: number,
): Promise<string | undefined> {
  const answering = await answeringAmong(clients)
  const leader = answering.find(({ leads }) => leads)
  if (!leader) return undefined
  const alarms = (await leader.client.alarms()).filter(({ type }) => type === 'NOSPACE')
  const isFull = alarms.length > 0
  if (isFull)
    await leader.client.compact(leader.revision, { physical: true }).catch((error: unknown) => {
      if (!(error instanceof EtcdError && error.kind === 'compacted')) throw error
    })
  const { members } = await leader.client.memberList()
  const follower = answering.find(({ leads }) => !leads)
  for (const { client, leads, sizeBytes } of toDefragment(answering, { members: members.length, isFull })) {
    if (!isFull && (await answeringAmong(clients)).length < members.length) return undefined
    // Writes would wait for the leader. If it has lost the lead meanwhile, this fails and the next look continues.
    if (!isFull && leads && follower) await client.moveLeader(follower.memberId)
    await client.defragment(timeLimitMs(sizeBytes))
    const { dbSizeBytes } = await client.status()
    if (isFull && isNearlyFull(dbSizeBytes, quotaBytes)) {
      const [size, quota] = [dbSizeBytes, quotaBytes].map((bytes) => Math.round(bytes / 2 ** 20))
      return `it refuses writes: ${size} of ${quota} MiB are in use. Delete objects, or raise its quota`
    }
  }
  for (const alarm of alarms) await leader.client.disarm(alarm)
  return undefined
}
