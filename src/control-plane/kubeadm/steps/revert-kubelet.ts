import { isMaster } from '../../../core/plan/host-node.ts'
import { minorOf } from '../../../core/plan/versions.ts'
import { inKubernetes } from '../../../kube/kubeadm/paths.ts'
import { kubeletHold, upgradeFolder } from '../host/paths.ts'
import { drain, uncordonHosts } from './drain.ts'
import {
  forgetKeptKubelet,
  installKeptKubelet,
  readKeptKubelet,
  restoreKubeletConfig,
  setCheckpointsAside,
} from './kept-kubelet.ts'
import { restoreRuntime } from './kept-runtime.ts'
import { untilBack, untilSteady } from './kubelet-return.ts'
import { type ConnectedNode, nodesNamed, type StepContext } from './step-context.ts'
import { restorePackageHolds } from './upgrade-binaries.ts'

/** Puts back the kubelet and the runtime that each node ran before its last upgrade, and holds them. */
export async function revertKubelets(context: StepContext, names: readonly string[]): Promise<void> {
  for (const next of nodesNamed(context, await context.observe(), names)) await revertKubelet(context, next)
}

async function revertKubelet(context: StepContext, one: ConnectedNode): Promise<void> {
  const { node, host } = one
  const kept = await readKeptKubelet(host)
  if (!kept) return
  const { from, to } = kept
  await host.writeFile(inKubernetes(kubeletHold), '')
  // A kubelet that does not work would never finish a drain.
  if (!node.notReady && minorOf(node.versions?.[0] ?? '') !== minorOf(from)) await drain(context, node.name)
  context.progress(`installing kubelet ${from}`)
  await installKeptKubelet(host, from)
  if (!(await restoreKubeletConfig(host, kept)))
    context.warn(`The kubelet on ${node.name} keeps its configuration, which has changed since the upgrade`)
  await restoreRuntime(context, host)
  context.progress('restarting kubelet')
  await host.run(['systemctl', 'daemon-reload'])
  if (minorOf(from) !== minorOf(to)) {
    await host.run(['systemctl', 'stop', 'kubelet'])
    await setCheckpointsAside(host)
  }
  await host.run(['systemctl', 'restart', 'kubelet'])
  await untilBack(context, node.name, from)
  if (isMaster(node)) await untilSteady(context, one)
  await restorePackageHolds(host)
  await host.run(['rm', '-rf', inKubernetes(upgradeFolder)])
  await uncordonHosts(context, [node.name])
  await forgetKeptKubelet(host)
}
