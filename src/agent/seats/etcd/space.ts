import { setTimeout as sleep } from 'node:timers/promises'
import { freeBytes } from '../../../base/system/files.ts'
import { type EtcdClient, etcdClient } from '../../../kube/etcd/client.ts'
import { clientUrl } from '../../../kube/etcd/member-flags.ts'
import { publishDiskSpace } from '../../../kube/etcd/space.ts'
import { ETCD_NAMES, type EtcdName } from '../../../spec/types.ts'
import { diskPart } from '../../../state/store/heartbeats.ts'
import type { AgentContext } from '../../context.ts'
import { declaredNow } from '../../duties/keep-backups.ts'
import { readEtcdClientPki } from '../../etcd/client-pki.ts'
import { spaceKeeper } from '../../etcd/keep-space.ts'
import { withEtcd } from '../../metrics/etcd-metrics.ts'
import { attempt } from '../../scheduler.ts'
import { sleepUnlessAborted } from '../../tick.ts'
import { readSeats } from './claim.ts'
import { mountPoint } from './volumes.ts'

const pollIntervalMs = 60_000
const diskPollIntervalMs = 10_000
/** etcd writes its WAL in 64 MiB segments, and exits when there is no space for the next one. */
const minFreeBytes = 256 * 2 ** 20

/** One client for each seat's member. The caller closes them. */
export async function seatClients(
  cluster: string,
  etcd: EtcdName,
  seats: readonly string[],
): Promise<{ seat: string; url: string; client: EtcdClient }[]> {
  const tls = await readEtcdClientPki()
  return seats.map((seat) => {
    const url = clientUrl(cluster, etcd, seat)
    return { seat, url, client: etcdClient({ ...tls, endpoints: [url] }) }
  })
}

/** Reports when one of this master's etcd disks is nearly full, both before and after that stops a member. */
export async function watchDisks({ identity, reportWaiting }: AgentContext): Promise<never> {
  const { cluster, seat = '', machineId } = identity
  for (let ms = diskPollIntervalMs; ; ms += diskPollIntervalMs) {
    for (const etcd of ETCD_NAMES) {
      // Not mounted yet.
      const free = await freeBytes(mountPoint(etcd)).catch(() => minFreeBytes)
      const left = `${machineId} has only ${Math.round(free / 2 ** 20)} MiB left on its disk`
      reportWaiting(diskPart(etcd), free < minFreeBytes ? left : undefined)
      // Other parts report a member that is down.
      if (ms % pollIntervalMs === 0)
        await withEtcd(clientUrl(cluster, etcd, seat), (own) => publishDiskSpace(own, machineId, free)).catch(
          () => {},
        )
    }
    await sleep(diskPollIntervalMs)
  }
}

/** While this master coordinates, it defragments etcd and reclaims space when a cluster has reached its quota. */
export async function keepSpace(context: AgentContext, signal: AbortSignal): Promise<void> {
  const rest = (): Promise<void> => sleepUnlessAborted(pollIntervalMs, signal)
  const keepers = ETCD_NAMES.map((etcd) => ({ etcd, keep: spaceKeeper(etcd, context.gate) }))
  for (await rest(); !signal.aborted; await rest())
    for (const { etcd, keep } of keepers)
      await attempt(context, `space of etcd ${etcd}`, async () => {
        const seats = (await readSeats(context)).map(({ record }) => record.seat)
        const { autoDefrag } = (await declaredNow(context)).spec.etcd
        const members = await seatClients(context.identity.cluster, etcd, seats)
        await keep(
          members.map(({ client }) => client),
          { quotaBytes: context.cluster.spec.etcd[etcd].quotaBytes, autoDefrag },
        )
      })
  // The next coordinating master reports what is left.
  for (const { keep } of keepers) await keep([], { quotaBytes: 0, autoDefrag: false })
}
