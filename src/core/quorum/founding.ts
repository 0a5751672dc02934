import type { Genesis, MemberRecord } from './records.ts'

/**
 * Why no apiserver may write to an empty etcd yet; undefined if it may. First, each founder's disk must record that
 * the cluster is formed. Then any remaining disk is enough to refuse a second founding, however far the state store
 * is rolled back.
 */
export function whyNothingIsWritten(
  etcd: string,
  genesis: Genesis | undefined,
  seats: readonly { seat: string; member: MemberRecord }[],
): string | undefined {
  if (genesis?.phase !== 'formed') return `etcd ${etcd} is not formed yet`
  const late = seats.filter(({ member }) => member.state === 'founding').map(({ seat }) => seat)
  if (late.length === 0) return undefined
  return `etcd ${etcd} is formed, which ${late.join(', ')} ${late.length === 1 ? 'has' : 'have'} not recorded yet`
}
