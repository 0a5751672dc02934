import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { binPoliciesFor } from '../../../src/agent/addons/recycle-bin-policies.ts'
import { collectionOf } from '../../../src/agent/installed/manifest.ts'
import { kubernetesRecipe } from '../../../src/assets/catalog.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { isMarked, ownPolicyKey, recycleBinKey } from '../../../src/core/plan/recycle-bin.ts'
import { whyItStays } from '../../../src/core/plan/volume-history.ts'
import type { PersistentVolume } from '../../../src/kube/api/objects.ts'
import { changeVolume, readGuard } from '../../../src/kube/api/recycle-bin.ts'
import { minorOf, versionNumbers } from '../../../src/spec/kubernetes-version.ts'
import { ensureClusterPki } from '../../../src/state/pki/cluster-pki.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { folderOf, startApi } from '../charts/support.ts'

/* The recycle bin's admission policies on the oldest apiserver that is built here, and the oldest version that it emulates. */

const [oldest] = kubernetes.supportedVersions
const volumes = '/api/v1/persistentvolumes'
const retain = { spec: { persistentVolumeReclaimPolicy: 'Retain' } }
const timeout = 120_000

test.each([minorOf(oldest), `1.${versionNumbers(oldest)[1] - 3}`])(
  'Kubernetes %s lets no request for Retain pass unnoticed',
  async (version) => {
    const dir = mkdtempSync(join(tmpdir(), 'hf-bin-'))
    const apiserver = join(await folderOf(kubernetesRecipe(componentVersions(oldest))), 'kube-apiserver')
    const pki = await ensureClusterPki(openMemoryStore(), 'try')
    const { api, stop } = await startApi(dir, pki, [`--emulated-version=${version}`], { apiserver })
    onTestFinished(() => stop().then(() => rmSync(dir, { recursive: true })))
    const policies = binPoliciesFor(`${version}.0`)
    const mutates = policies.some(({ kind }) => kind === 'MutatingAdmissionPolicy')
    for (const policy of policies) await api.create(collectionOf(policy), policy)
    const read = (name: string) => api.get<PersistentVolume>(`${volumes}/${name}`)
    async function provision(name: string): Promise<string> {
      const volume = await api.create(volumes, {
        metadata: { name, annotations: { 'pv.kubernetes.io/provisioned-by': 'disks.example.com' } },
        spec: {
          ...{ accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' } },
          csi: { driver: 'disks.example.com', volumeHandle: name },
          persistentVolumeReclaimPolicy: 'Delete',
        },
      })
      await expect.poll(() => readGuard(api, volume), { timeout }).toBe('on')
      await changeVolume(api, volume, { kind: 'mark', retention: '72h', isGuarded: true })
      return `${volumes}/${name}`
    }
    const stateOf = async (name: string) => {
      const volume = await read(name)
      return isMarked(volume) ? (whyItStays(volume, Date.parse) ?? 'expires') : 'kept'
    }
    const outcomeOf = (name: string, request: Promise<unknown>) =>
      request.then(
        () => stateOf(name),
        ({ message }) =>
          message.includes(`kubectl label pv ${name} ${recycleBinKey}-`) ? 'denied' : message,
      )
    const noticed = mutates ? 'kept' : 'denied'

    // The mutating policy may take effect after the validating one.
    const patched = await provision('patched')
    await expect
      .poll(() => outcomeOf('patched', api.patch(patched, retain, { fieldManager: 'kubectl-patch' })), {
        timeout,
      })
      .toBe(noticed)
    expect(await outcomeOf('library', api.patch(await provision('library'), retain))).toBe(noticed)
    const replaced = await provision('replaced')
    expect(await outcomeOf('replaced', api.replace(replaced, await read('replaced')))).toBe(noticed)
    const manifest = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: 'applied' }, ...retain }
    const applying = api.patch(await provision('applied'), manifest, {
      type: 'apply',
      fieldManager: 'gitops',
    })
    expect(await outcomeOf('applied', applying)).toBe('kept')

    const finalizers = { metadata: { finalizers: ['disks.example.com/attached'] } }
    const attaching = api.patch(await provision('attached'), finalizers, { fieldManager: 'csi-attacher' })
    expect(await outcomeOf('attached', attaching)).toBe('expires')
    expect(await changeVolume(api, await read('attached'), { kind: 'unmark' })).toBe(true)
    expect((await read('attached')).metadata.labels?.[ownPolicyKey]).toBeUndefined()
  },
)
