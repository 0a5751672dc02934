import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { sha256Of } from '../../../base/digest.ts'
import { HoldfastError } from '../../../base/errors.ts'
import { asStep } from '../../../base/events.ts'
import { fromKubeconfig, type KubeApi } from '../../../kube/api/api.ts'
import { etcdClient } from '../../../kube/etcd/client.ts'
import type { KeyValues } from '../../../kube/etcd/key-values.ts'
import type { Operation } from '../../../operations/operation.ts'
import type { Snapshot } from '../snapshot.ts'
import {
  closeBroken,
  closeFolder,
  etcdConnection,
  idleMs,
  markUsed,
  readServed,
  recordServed,
  type Served,
  withOpenLock,
} from './folder.ts'
import { serve } from './serve.ts'

/** A snapshot that scratch servers on this computer serve, for reading only. */
export interface OpenSnapshot {
  api: KubeApi
  etcd: KeyValues
  /** It has a kubeconfig named `kubeconfig`. */
  folder: string
  /** That of the scratch apiserver. */
  kubernetesVersion: string
  /** Ends this command's use. The servers stay for a few minutes. */
  release(): void
}

/** @throws HoldfastError `snapshot-unusable`, `snapshot-not-opened` */
export async function openSnapshot(operation: Operation, snapshot: Snapshot): Promise<OpenSnapshot> {
  if (process.platform !== 'linux')
    throw new HoldfastError('snapshot-not-opened', 'Only Linux can open a snapshot', {
      remedy: 'Run this command on a Linux computer or in a container. It needs no root.',
      exitCode: 2,
    })
  const parent = join(operation.home.dir, 'open')
  const folder = join(parent, sha256Of(`${snapshot.identity}\n${snapshot.encryption}`).slice(0, 16))
  await mkdir(parent, { recursive: true, mode: 0o700 })
  const served = await withOpenLock(parent, async () => {
    await closeBroken(parent)
    const found = (await readServed(folder)) ?? (await openAnew(operation, snapshot, folder))
    await markUsed(folder)
    return found
  })
  const api = await fromKubeconfig(join(folder, 'kubeconfig'), { timeoutMs: 60_000 })
  const etcd = etcdClient(await etcdConnection(folder, served))
  const inUse = setInterval(() => markUsed(folder).catch(() => {}), idleMs / 10).unref()
  return {
    api,
    etcd,
    folder,
    kubernetesVersion: served.kubernetesVersion,
    release() {
      clearInterval(inUse)
      api.close()
      etcd.close()
    },
  }
}

async function openAnew(operation: Operation, snapshot: Snapshot, folder: string): Promise<Served> {
  try {
    const served = await asStep(operation.report, 'open', `Open ${snapshot.title}`, () =>
      serve(operation, snapshot, folder),
    )
    await recordServed(folder, served)
    return served
  } catch (error) {
    await closeFolder(folder)
    throw error
  }
}
