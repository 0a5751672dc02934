import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import { describeWaiting } from '../../state/store/heartbeats.ts'
import { type Check, failed, passed } from './check.ts'
import type { CheckContext } from './context.ts'

/**
 * No apiserver starts before all masters have founded etcd together. Reports which masters the others are waiting
 * for.
 */
export const founding: Check = {
  name: 'founding',
  title: 'The first masters have started etcd',
  async run(context) {
    for (const name of ETCD_NAMES) {
      const genesis = await context.genesis(name)
      if (genesis?.phase === 'formed') continue
      const seats = genesis?.founders ?? context.declaration.groups.flatMap(({ spec }) => spec.seat ?? [])
      const { statuses } = await context.etcd(name)
      const answering = statuses.filter(({ status }) => status).map(({ machine }) => machine.group)
      const late = await Promise.all(seats.map((seat) => lateMaster(context, name, seat, answering)))
      const missing = late.flatMap((one) => one ?? [])
      // Masters that have founded etcd wait for the others too, so their reports help only if every master has
      // reported.
      const silent = missing.filter(({ hasReported }) => !hasReported)
      const named = (silent.length > 0 ? silent : missing).map(({ seat, why }) => `master ${seat}: ${why}`)
      return failed(
        named.length > 0
          ? `waiting for ${named.join('; ')}`
          : `all masters answer, but the state store does not say that etcd ${name} is formed`,
      )
    }
    return passed('main and events')
  },
}

/** undefined if the master's member answers. */
async function lateMaster(
  context: CheckContext,
  etcd: EtcdName,
  seat: string,
  answering: readonly string[],
): Promise<{ seat: string; why: string; hasReported: boolean } | undefined> {
  const group = context.declaration.groups.find(({ spec }) => spec.seat === seat)?.metadata.name
  if (group !== undefined && answering.includes(group)) return undefined
  const { machines } = await context.inventory()
  const machine = machines.find((one) => one.group === group && one.state === 'running')
  if (!machine) return { seat, why: 'its machine is not running', hasReported: false }
  const heartbeat = await context.heartbeat(machine.id)
  if (!heartbeat) return { seat, why: 'it has not reported yet', hasReported: false }
  const own = heartbeat.waiting[`etcd ${etcd}`]
  const relevant = own === undefined ? heartbeat : { ...heartbeat, waiting: { [`etcd ${etcd}`]: own } }
  return { seat, why: describeWaiting(relevant, Date.now()) ?? 'its etcd does not answer', hasReported: true }
}
