import { expect, test } from 'vitest'
import { declarationOf } from '../../../src/control-plane/kubeadm/observe/adoption.ts'
import { recordSettings } from '../../../src/control-plane/kubeadm/steps/settings.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { podWith, seenWith } from './seen.ts'

/** Each member has 2 GiB of data. @returns the alarms that remain */
async function recordWith(quotaGib: number, alarms = [{ type: 'NOSPACE' }]) {
  const seen = seenWith()
  const cluster = declarationOf('shop', seen, [])
  const status = { dbSizeBytes: 2 ** 31, errors: ['memberID:1 alarm:NOSPACE '] }
  const pods = podWith('etcd', { 'quota-backend-bytes': String(quotaGib * 2 ** 30) })
  const observed = {
    ...seen,
    facts: new Map([...seen.facts].map(([name, own]) => [name, { ...own, pods }])),
    etcd: { members: [], statuses: [{ machine: { id: 'a' }, status }] },
  }
  const member = { alarms: async () => [...alarms], disarm: async () => alarms.pop() }
  await recordSettings({
    cluster: {
      ...cluster,
      spec: { ...cluster.spec, hosts: [{ name: 'a', address: '10.0.0.1', role: 'master' }] },
    },
    store: openMemoryStore(),
    observe: async () => observed,
    hostOf: () => ({ run: async () => ({ stdout: '' }) }),
    etcd: async () => ({ clients: { of: () => member } }),
    api: async () => ({
      patch: async () => alarms.length > 0 && Promise.reject(new Error('database space exceeded')),
    }),
  } as never)
  return alarms
}

test('an update that raises the quota of a full etcd makes it writable', async () => {
  expect(await recordWith(4)).toEqual([])
})

test('the alarm stays while the data would raise it again', async () => {
  const alarms = [{ type: 'NOSPACE' }]

  await expect(recordWith(2, alarms)).rejects.toMatchObject({ code: 'cluster-incomplete' })

  expect(alarms).toHaveLength(1)
})
