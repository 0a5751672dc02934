import { andList } from '../../spec/nearest.ts'
import { hasQuorum } from './majority.ts'

/** A master of existing hosts, whose member of etcd votes. */
export interface Voter {
  name: string
  /** Its member answers linearizable reads. */
  serves: boolean
  /** Its own apiserver is ready. */
  isReady: boolean
}

/** Why the API would be away while this master is; undefined if the others carry on. Pure. */
export function whyNeeded(voters: readonly Voter[], name: string): string | undefined {
  const others = voters.filter((one) => one.name !== name)
  const silent = others.filter(({ serves }) => !serves).map((one) => one.name)
  if (!hasQuorum(voters.length, others.length - silent.length))
    return `etcd would have no quorum without ${name}${silent.length > 0 ? `, because it does not work on ${andList(silent)}` : ''}`
  if (others.some(({ serves, isReady }) => serves && isReady)) return undefined
  return `the API would be away without ${name}, because no other apiserver is ready`
}
