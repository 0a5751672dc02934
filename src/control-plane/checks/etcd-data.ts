import { ETCD_NAMES, type EtcdName } from '../../spec/types.ts'
import { dataPart, diskPart } from '../../state/store/heartbeats.ts'
import { type Check, outcome } from './check.ts'

/** Passes unless a master reports a problem in this part of its heartbeat. */
const reported = (
  check: Pick<Check, 'name' | 'title'>,
  partOf: (etcd: EtcdName) => string,
  well: string,
): Check => ({
  ...check,
  async run(context) {
    const { machines } = await context.inventory()
    const masters = machines.filter(({ role }) => role === 'master')
    const reports = await Promise.all(masters.map(({ id }) => context.heartbeat(id)))
    const problems = ETCD_NAMES.flatMap((etcd) =>
      reports.flatMap((report) => {
        const said = report?.waiting[partOf(etcd)]
        return said === undefined ? [] : [`etcd ${etcd}: ${said}`]
      }),
    )
    return outcome(problems, well)
  },
})

/** The master with the duties compares them every half hour. */
export const sameData = reported(
  { name: 'etcd-data', title: 'All members of etcd have the same data' },
  dataPart,
  'no difference is known',
)

export const roomOnDisks = reported(
  { name: 'etcd-disks', title: 'The disks of etcd have free space' },
  diskPart,
  'no disk is nearly full',
)
