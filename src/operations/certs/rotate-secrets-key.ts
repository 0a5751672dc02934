import { sha256Of } from '../../base/digest.ts'
import { asStep, type Progress } from '../../base/events.ts'
import type { Cloud } from '../../clouds/cloud.ts'
import { follow } from '../../control-plane/seats/follow.ts'
import { refuseLegacyAgents } from '../../control-plane/seats/machine-task.ts'
import type { Machine } from '../../core/inventory.ts'
import { isKubeReason, type KubeApi, type KubeObject } from '../../kube/api/api.ts'
import { apiserverFolder, renderApiserverFiles } from '../../kube/config/apiserver-files.ts'
import { ensureSecretsKeys } from '../../state/pki/cluster-pki.ts'
import { nextSecretsKeys, type SecretsKeys, secretsKeysFormat } from '../../state/pki/secrets-keys.ts'
import { keys } from '../../state/store/keys.ts'
import type { HeldLock } from '../../state/store/lock.ts'
import { withAdminApi } from '../access/admin-entry.ts'
import { backUpAfter } from '../backups/backups.ts'
import { untilComplete } from '../cluster/validate.ts'
import { restartOlder } from '../components/component.ts'
import { refuseLostLock, withLockedCluster } from '../lock.ts'
import { type Cluster, type Operation, throwIfStopped } from '../operation.ts'
import { clusterMachines } from './certificates.ts'
import { hasKeysOnHosts, rotateOnHosts } from './on-hosts.ts'

const titles = {
  trust: 'Make all apiservers read Secrets with a new key, too',
  sign: 'Make all apiservers write Secrets with the new key',
  renew: 'Encrypt all Secrets with the new key',
  retire: 'Keep the former key for older backups',
}

const pageSize = 500
const file = `${apiserverFolder}/encryption.json`

/**
 * Gives a cluster a new key for its Secrets and encrypts all of them again, while the cluster runs. If it is interrupted,
 * it continues with the stage that it was in.
 * @returns how many Secrets were written.
 */
export async function rotateSecretsKey(operation: Operation, name: string): Promise<number> {
  const { cluster, written } = await rotate(operation, name)
  await backUpAfter(operation, cluster, 'The newest backup still has the old key')
  return written
}

const rotate = (operation: Operation, name: string): Promise<{ cluster: Cluster; written: number }> =>
  withLockedCluster(operation, name, async (cluster, lock) => {
    if (hasKeysOnHosts(cluster)) return onHosts(operation, cluster, lock)
    const { store, report } = operation
    refuseLegacyAgents((await clusterMachines(cluster)).masters, 'encrypt Secrets')
    let written = 0
    const advance = async (from: SecretsKeys): Promise<SecretsKeys> => {
      await refuseLostLock(lock, cluster.name)
      const next = nextSecretsKeys(from)
      await store.put(keys.secretsKeys(cluster.name), secretsKeysFormat.write(next))
      return next
    }
    let record = await ensureSecretsKeys(store, cluster.name)
    if (!record.rotation) {
      await untilComplete(operation, cluster)
      record = await advance(record)
    }
    if (record.rotation === 'trust') {
      await asStep(report, 'trust', titles.trust, () => useKeys(operation, cluster, record))
      record = await advance(record)
    }
    await asStep(report, 'sign', titles.sign, () => useKeys(operation, cluster, record))
    await asStep(report, 'write', titles.renew, async (progress) => {
      written = await withAdminApi(cluster, (api) => writeAgain(api, progress))
    })
    // Apiservers that still accept the old key do no harm. Their agents remove it within minutes.
    await advance(record)
    return { cluster, written }
  })

async function onHosts(
  operation: Operation,
  opened: Cluster,
  lock: HeldLock,
): Promise<{ cluster: Cluster; written: number }> {
  let written = 0
  const cluster = await rotateOnHosts(operation, opened, lock, {
    keys: 'secrets-key',
    titles,
    async renew({ context }) {
      written = await writeAgain(await context.api(), context.progress)
    },
  })
  return { cluster, written }
}

/** Waits until every apiserver runs with these keys. */
async function useKeys(operation: Operation, cluster: Cluster, record: SecretsKeys): Promise<void> {
  const { declaration } = cluster
  const text = renderApiserverFiles(declaration.cluster, record)['encryption.json']
  const digest = sha256Of(text)
  const { cloud, masters } = await clusterMachines(cluster)
  for (const master of masters) {
    throwIfStopped(operation)
    await asStep(operation.report, master.id, `Keys of ${master.id}`, async (progress) => {
      const missing = async () =>
        (await observeKeys(cloud, master)).digest === digest ? undefined : `${file} is not written yet`
      await follow(cloud, master, missing, progress)
      const { changedMs } = await observeKeys(cloud, master)
      await restartOlder({ operation, cluster, masters }, master, ['kube-apiserver'], changedMs)
    })
  }
}

async function observeKeys(cloud: Cloud, { id }: Machine): Promise<{ digest: string; changedMs: number }> {
  const host = await cloud.host(id)
  const { stdout } = await host.run(['sh', '-c', `sha256sum <"$1" && stat -Lc %.Y "$1"`, 'sh', file])
  const [digest = '', , seconds] = stdout.split(/\s+/)
  return { digest, changedMs: Number(seconds) * 1000 }
}

/** An apiserver writes a Secret with the current key even if nothing else changes. */
async function writeAgain(api: KubeApi, progress: Progress): Promise<number> {
  let written = 0
  for (let next: string | undefined = ''; next !== undefined; ) {
    const from: string = next && `&continue=${encodeURIComponent(next)}`
    const page = await api.list(`/api/v1/secrets?limit=${pageSize}${from}`)
    for (const secret of page.items) {
      if (await writeSame(api, secret)) written++
      progress(`${written} written`)
    }
    next = page.next
  }
  return written
}

/** Returns false if it was changed or deleted in the meantime. */
async function writeSame(api: KubeApi, secret: KubeObject): Promise<boolean> {
  const { namespace, name } = secret.metadata ?? {}
  try {
    await api.replace(`/api/v1/namespaces/${namespace}/secrets/${name}`, secret)
    return true
  } catch (error) {
    if (isKubeReason(error, 'Conflict', 'NotFound')) return false
    throw error
  }
}
