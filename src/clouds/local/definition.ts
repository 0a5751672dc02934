import type { CloudDefinition } from '../../spec/cloud-definition.ts'
import { etcdDefaults } from '../../spec/etcd-defaults.ts'

/** Containers on this host. */
export const local: CloudDefinition = {
  controlPlane: 'seats',
  runsOnThisHost: true,
  hasRawDisks: false,
  fields: {},
  groupFields: {},
  defaults: { zones: ['a', 'b', 'c'], etcd: etcdDefaults.local, masters: 3, workers: 1 },
}
