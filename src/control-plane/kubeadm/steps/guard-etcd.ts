import { nodeConfiguration, withMasters } from '../../../kube/kubeadm/cluster-configuration.ts'
import { kubeadmFile } from '../host/paths.ts'
import { writeConfiguration } from './endpoint.ts'
import { restartMaster } from './restart-master.ts'
import { hostsNamed, nodesNamed, type StepContext } from './step-context.ts'

/** Keeps members that lose their data from starting, and from bootstrapping an empty cluster. */
export async function guardEtcd(context: StepContext, names: readonly string[]): Promise<void> {
  await Promise.all(hostsNamed(context, names).map(({ host }) => context.agents.run(host, 'guard-etcd')))
  const observed = await context.observe()
  const { configuration, endpoint, usingOldAddress } = observed
  const masters = nodesNamed(context, observed, names)
  // Otherwise, the steps that change the endpoint have written both.
  if (endpoint.existing) {
    for (const { node, host } of masters)
      await host.writeFile(kubeadmFile, nodeConfiguration(configuration, { ...node, port: endpoint.port }))
    if (usingOldAddress.includes('kubeadm'))
      await writeConfiguration(await context.api(), withMasters(configuration, endpoint, []))
  }
  for (const { node } of masters)
    if (node.canBootstrapEtcd) await restartMember(context, node.name, 'forbid-founding')
}

/** Restores the etcd manifest that these masters had before `guardEtcd`. */
export async function restoreEtcd(context: StepContext, names: readonly string[]): Promise<void> {
  for (const name of names) await restartMember(context, name, 'restore-etcd-manifest')
}

const restartMember = (
  context: StepContext,
  name: string,
  task: 'forbid-founding' | 'restore-etcd-manifest',
): Promise<void> =>
  restartMaster(context, name, ['etcd', 'kube-apiserver'], (host) =>
    context.agents.run(host, task, { node: name }),
  )
