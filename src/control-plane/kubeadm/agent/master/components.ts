import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { command } from '../../../../agent/command.ts'
import { writeIfChanged } from '../../../../agent/files.ts'
import { ownApi } from '../../../../agent/node/own-api.ts'
import { readMarks } from '../../../../agent/stopped.ts'
import { agentFiles } from '../../../../agent/tasks/protocol.ts'
import { ports, stoppedFolder } from '../../../../base/constants.ts'
import { until } from '../../../../base/until.ts'
import { masterManifests } from '../../../../core/plan/host-node.ts'
import { type ComponentName, type Mark, stoppedBy, unitNames } from '../../../../core/quorum/components.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { apiPortIn, type Component } from '../../../../kube/kubeadm/static-pod.ts'
import { markStopped } from '../../fencing/nodes.ts'
import { stoppedManifests, unitFile } from '../../host/paths.ts'
import { endPod, isListening, manifestPath, moveIfThere, ownManifests } from './static-pods.ts'

/** Keeps systemd from starting units that an operator stopped. A transient unit handles the static pods. */
export async function followMarks(): Promise<void> {
  for (const unit of unitNames.filter((name) => readMarks().has(name))) {
    const dropIn = `[Unit]\nConditionPathExists=!${stoppedFolder}/${unit}\n`
    if (await writeIfChanged(unitFile(`${unit}.service.d/30-holdfast-stopped.conf`), dropIn, 0o644))
      await command('systemctl', ['daemon-reload'])
  }
  await command('systemd-run', ['--quiet', '--collect', agentFiles.node, agentFiles.bundle, 'move-pods'])
}

const podsStoppedBy = (marks: Iterable<[ComponentName, Mark]>): Component[] =>
  stoppedBy(new Map(marks)).flatMap((name) =>
    masterManifests.filter((pod) => pod === name.replace('-main', '')),
  )

/** Moves manifests out of the static pod directory and back, according to the marks. */
export async function movePods(): Promise<void> {
  const marks = [...readMarks()]
  const off = podsStoppedBy(marks.filter(([, mark]) => mark === 'stop'))
  try {
    for (const pod of podsStoppedBy(marks)) await endPod(pod, stoppedManifests)
  } finally {
    for (const [name, mark] of marks)
      if (mark === 'restart') await rm(join(stoppedFolder, `${name}.restart`), { force: true })
    for (const pod of masterManifests) if (!off.includes(pod)) await resume(pod)
  }
}

async function resume(pod: Component): Promise<void> {
  if (!existsSync(manifestPath(pod, stoppedManifests))) return
  await moveIfThere(manifestPath(pod, stoppedManifests), manifestPath(pod))
  const port = { etcd: ports.etcd.main.client, 'kube-apiserver': apiPortIn(ownManifests()) }[pod as string]
  // The next component depends on this one. If it failed, kubelet would back off before restarting it.
  if (port) await until(() => isListening(port), { timeoutMs: 30_000, everyMs: 300 })
}

/** Publishes that an operator has stopped this node, so that the leader does not fence it. @action keep-files */
export function stopPublisher(node: string): () => Promise<void> {
  const api = ownApi(inKubernetes('kubelet.conf'))
  let published: boolean | undefined
  return async () => {
    const isStopped = unitNames.some((name) => readMarks().get(name) === 'stop')
    if (isStopped === published) return
    await markStopped(await api(), node, isStopped)
    published = isStopped
  }
}
