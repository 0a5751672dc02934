import { mayLose } from './majority.ts'

/** A member of etcd that answers. */
interface MemberSpace {
  sizeBytes: number
  inUseBytes: number
  leads: boolean
}

/** A member pauses while it is defragmented, which is not worth it for less. */
const leastUnusedBytes = 64 * 2 ** 20
/** With less free space than this, the next writes would fill it again. */
const fullShare = 0.9

export const isNearlyFull = (sizeBytes: number, quotaBytes: number): boolean =>
  sizeBytes > fullShare * quotaBytes

/**
 * The members to defragment, in order, with the leader last. A full etcd takes no writes anyway, so it cannot wait for
 * a member that is away. Otherwise each pause needs the others to serve.
 * @param members how many etcd lists
 */
export function toDefragment<M extends MemberSpace>(
  answering: readonly M[],
  { members, isFull }: { members: number; isFull: boolean },
): M[] {
  const isWasteful = ({ sizeBytes, inUseBytes }: M): boolean =>
    sizeBytes - inUseBytes >= Math.max(leastUnusedBytes, sizeBytes / 2)
  const due = isFull
    ? answering
    : answering.length === members && mayLose(members, members) > 0
      ? answering.filter(isWasteful)
      : []
  return due.toSorted((one, other) => Number(one.leads) - Number(other.leads))
}
