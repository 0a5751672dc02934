import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import type { Machine } from '../inventory.ts'
import { hasQuorum, majority } from '../quorum/majority.ts'

export interface MachineHealth extends Pick<Machine, 'id' | 'group' | 'role'> {
  /** What is wrong with it. */
  problem?: string
  /** The error of a component that has never worked on it, and keeps failing. */
  crash?: string
  /** Which of its declared settings have not been shown to work yet. */
  starts?: string
  /**
   * Terminating it does not weaken the cluster, because it is a worker that is not a ready node, or a master without a
   * working member.
   */
  isDown?: true
  /** An operator stopped one of its components. */
  isStopped?: true
}

export interface EtcdHealth {
  /** 0 if no member answers. */
  voters: number
  /** Machines whose members vote and work. */
  working: readonly string[]
  /** It refuses writes because of this alarm, such as `NOSPACE`. */
  alarm?: string
}

/** One observation of a running cluster. */
export interface Health {
  machines: readonly MachineHealth[]
  /** Groups that have fewer machines than their size. */
  shortGroups: readonly string[]
  etcd: Record<EtcdName, EtcdHealth>
  /** Why the Kubernetes API does not answer. */
  apiError?: string
  failing: readonly { name: string; title: string; reason: string }[]
}

export const brokenMachines = (health: Health | undefined): string[] =>
  health?.machines.flatMap(({ id, problem }) => (problem === undefined ? [] : [id])) ?? []

/**
 * Why etcd cannot do without this master now; undefined if it can. A member that does not work is never needed. A
 * cluster's only member may be stopped too, because there is no other way to replace it. Pure.
 */
export function whyNeeded(
  { etcd, machines }: Pick<Health, 'etcd' | 'machines'>,
  machine: string,
): string | undefined {
  for (const name of ETCD_NAMES) {
    const { voters, working } = etcd[name]
    if (!working.includes(machine) || voters === 1 || hasQuorum(voters, working.length - 1)) continue
    const silent = machines.filter(({ id, role }) => role === 'master' && !working.includes(id))
    const first = silent.length > 0 ? `. Replace ${silent.map(({ id }) => id).join(' and ')} first` : ''
    return `without ${machine}, ${working.length - 1} of ${voters} members of etcd ${name} would work, and it needs ${majority(voters)}${first}`
  }
  return undefined
}
