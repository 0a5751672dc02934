import { type ClusterSpec, runsOnThisHost } from '../../../spec/types.ts'

/** Whether the cluster declares metrics-server, but its machines reach no registry to pull the image from. */
export const needsLocalImage = (spec: ClusterSpec['spec']): boolean =>
  spec.addons.metricsServer && runsOnThisHost(spec) && spec.egress === 'none' && !spec.registries
