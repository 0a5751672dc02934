import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Backup } from '../../src/backups/backup.ts'
import { backupFolder } from '../../src/backups/folder.ts'
import { backupPrivateKey, backupPublicKey } from '../../src/backups/operator-key.ts'
import {
  administratorsGroup,
  bindRecordedGroup,
  revokeAdministrators,
} from '../../src/controlplane/administrators.ts'
import type { KubeApi } from '../../src/controlplane/api.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { adoptSecretsKeys } from '../../src/operations/etcd/backup-secrets.ts'
import { withPlainSnapshot } from '../../src/operations/etcd/backup-snapshot.ts'
import { checkRestorable } from '../../src/operations/etcd/restorable.ts'
import { ensureSecretsKeys } from '../../src/pki/cluster-pki.ts'
import { nextSecretsKeys, secretsKeysFormat } from '../../src/pki/secrets-keys.ts'
import { oldestFirst } from '../../src/plan/versions.ts'
import { keys } from '../../src/store/keys.ts'
import { declare, givePki, testOperation } from '../operations/support.ts'
import { take } from './take.ts'

/*
 * Random histories of a cluster's keys and versions, with real backups and Holdfast's own checks. Each act is one stage of
 * its command, so any command may have been killed halfway. test/quorum/restore.test.ts does the same for etcd's members.
 * A failure prints fast-check's seed.
 */

/** What etcd has: the key of each Secret, and the group of exported kubeconfigs. */
interface Data {
  secrets: string[]
  binding?: { subjects: { name: string }[] }
}

const etcdOf = { '1.36.3': '3.6.0', '1.37.3': '3.7.0' } as const
const acts = [
  'write',
  'back up',
  'back up',
  'rotate',
  'rotate',
  'revoke',
  'upgrade',
  'scale',
  'restore',
  'restore without key',
]

async function play(history: readonly [act: string, choice: number][], seen: Set<string>): Promise<void> {
  const bed = testOperation()
  const { operation } = bed
  const { store, home } = operation
  await createCluster(operation, declare())
  const keyFile = join(home.dir, 'saved.key')
  let data: Data = { secrets: [] }
  let versions: (keyof typeof etcdOf)[] = ['1.36.3', '1.36.3', '1.36.3']
  const backups: { backup: Backup; data: Data }[] = []
  const bind = async (_path: string, binding: Data['binding']) => void Object.assign(data, { binding })
  const api = { tryGet: async () => data.binding, create: bind, patch: bind } as unknown as KubeApi
  const place = { api, store, cluster: 'try' }
  const secretsKeys = () => ensureSecretsKeys(store, 'try')
  const masters = () => versions.map((version, at) => ({ id: `m${at}`, etcdVersion: etcdOf[version] }))

  async function backUp(): Promise<void> {
    const backup = await take(operation, new Date(1e12 + backups.length * 1000), JSON.stringify(data), {
      storageVersion: etcdOf[versions.toSorted()[0]],
      secretsKeys: (await secretsKeys()).keys.map(({ name }) => name),
    })
    backups.push({ backup, data: structuredClone(data) })
  }

  async function rotate(): Promise<void> {
    const record = await secretsKeys()
    if (record.rotation === 'sign') data.secrets = data.secrets.map(() => record.keys[0].name)
    await store.put(keys.secretsKeys('try'), secretsKeysFormat.write(nextSecretsKeys(record)))
  }

  async function restore(choice: number, hasKey: boolean): Promise<void> {
    const chosen = backups[choice % backups.length]
    const access = { source: backupFolder(home), keyFile: hasKey ? keyFile : undefined }
    const [before, group] = [await store.entries('try/'), data.binding?.subjects]
    const lacking = await checkRestorable(operation, chosen.backup, masters(), access).catch(
      ({ code }) => code,
    )
    if (typeof lacking === 'string') {
      seen.add(lacking)
      expect(hasKey ? ['backup-too-new'] : ['backup-too-new', 'backup-key-missing']).toContain(lacking)
      return expect(await store.entries('try/')).toEqual(before)
    }
    await adoptSecretsKeys(operation, 'try', lacking)
    data = JSON.parse(
      await withPlainSnapshot(operation, chosen.backup, access, (file) => readFile(file, 'utf8')),
    )
    await bindRecordedGroup(place)

    seen.add(lacking.length > 0 ? 'adopted' : 'restored')
    expect(data.secrets).toEqual(chosen.data.secrets)
    expect(data.binding?.subjects).toEqual(group)
    const machines = versions.map((kubernetesVersion) => ({ userData: { kubernetesVersion } }))
    const founder = oldestFirst(machines)[0].userData.kubernetesVersion
    expect(versions.filter((version) => version < founder)).toEqual([])
    expect(etcdOf[founder] >= String(chosen.backup.storageVersion)).toBe(true)
  }

  try {
    await givePki(operation)
    await backupPublicKey(home)
    await writeFile(keyFile, await backupPrivateKey(home))
    await rm(join(home.dir, 'backup.key'))
    await administratorsGroup(place)
    await backUp()
    for (const [act, choice] of [...history, ['restore', history.length] as const]) {
      if (act === 'write') data.secrets.push((await secretsKeys()).keys[0].name)
      else if (act === 'back up') await backUp()
      else if (act === 'rotate') await rotate()
      else if (act === 'revoke') await revokeAdministrators(place)
      else if (act === 'upgrade') versions = versions.with(Math.max(0, versions.indexOf('1.36.3')), '1.37.3')
      else if (act === 'scale')
        versions = versions.length > 1 ? versions.slice(0, 1) : [...versions, ...versions, ...versions]
      else await restore(choice, act === 'restore')

      const readable = (await secretsKeys()).keys.map(({ name }) => name)
      expect(data.secrets.filter((name) => !readable.includes(name))).toEqual([])
    }
  } finally {
    bed.remove()
  }
}

test('after any history, a backup restores with readable Secrets, or is refused before anything changes', async () => {
  const seen = new Set<string>()
  const histories = fc.array(fc.tuple(fc.constantFrom(...acts), fc.nat(9)), { maxLength: 30, size: 'max' })

  await fc.assert(
    fc.asyncProperty(histories, (history) => play(history, seen)),
    { numRuns: Number(process.env.QUORUM_RUNS ?? 25), seed: 7 },
  )

  expect([...seen]).toEqual(expect.arrayContaining(['adopted', 'backup-key-missing', 'restored']))
})
