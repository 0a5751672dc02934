import type { Machine, ObservedGroup } from '../inventory.ts'

/**
 * The machines that go when a group of workers gets smaller: first those that do not run, then the `preferred` ones in
 * their order, then the newest, because the oldest have proven themselves and do the most work. Pure.
 */
export function surplusWorkers(
  { name, role, size }: Pick<ObservedGroup, 'name' | 'role' | 'size'>,
  machines: readonly Machine[],
  preferred: readonly string[] = [],
): Machine[] {
  const own = machines.filter(({ group }) => group === name)
  if (role === 'master' || own.length <= size) return []
  const runs = ({ state }: Machine): number => Number(state === 'running')
  const rank = ({ id }: Machine): number =>
    preferred.includes(id) ? preferred.indexOf(id) : preferred.length
  return own
    .toSorted(
      (one, other) =>
        runs(one) - runs(other) || rank(one) - rank(other) || other.bootedAt.localeCompare(one.bootedAt),
    )
    .slice(0, own.length - size)
}
