import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { localHost } from '../../../src/base/exec/local.ts'
import { claimsHaveData } from '../../../src/control-plane/checks/claims.ts'
import { dnsHasEndpoints } from '../../../src/control-plane/checks/dns.ts'
import { statusOf } from '../../../src/control-plane/checks/verdict.ts'
import { contextOf, healthy } from './support.ts'

const gone = `${import.meta.dirname}/it's gone`
const on = (node: string) => ({
  nodeAffinity: {
    required: {
      nodeSelectorTerms: [
        { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [node] }] },
      ],
    },
  },
})
const ebs = { csi: { volumeHandle: 'vol-1' } }
const stuck = {
  '/api/v1/pods?fieldSelector=status.phase%3DPending': [
    { metadata: { uid: 'p' }, status: { startTime: '2020-01-01T00:00:00Z', conditions: [] } },
  ],
  '/api/v1/events?fieldSelector=reason%3DFailedMount': [
    { involvedObject: { uid: 'p' }, message: 'MountVolume.SetUp failed for volume "pv-1": no such export' },
  ],
}

test.each<[string, object, object, string, RegExp]>([
  [
    'a local volume is there',
    { local: { path: import.meta.dirname }, ...on('nodes-1') },
    {},
    'passed',
    /1 bound/,
  ],
  [
    'its host was wiped',
    { local: { path: gone }, ...on('nodes-1') },
    {},
    'failed',
    /shop\/db is gone: nodes-1 has no/,
  ],
  ['its node is gone', { local: { path: gone }, ...on('old') }, {}, 'failed', /shop\/db was on old/],
  [
    'a hostPath is created at first use',
    { hostPath: { path: gone }, ...on('nodes-1') },
    {},
    'not-checked',
    /1 volume/,
  ],
  ['it is in other storage', ebs, {}, 'not-checked', /1 volume/],
  ['a pod cannot mount it', ebs, stuck, 'failed', /shop\/db cannot be mounted: .*no such export/],
  [
    'a PVC has lost its volume',
    ebs,
    {
      '/api/v1/persistentvolumeclaims': [
        { metadata: { namespace: 'shop', name: 'logs' }, status: { phase: 'Lost' } },
      ],
    },
    'failed',
    /shop\/logs/,
  ],
])('PVCs: %s', async (_, source, objects, status, reason) => {
  const spec = { claimRef: { namespace: 'shop', name: 'db' }, ...source }
  const volumes = [{ metadata: { name: 'pv-1' }, spec, status: { phase: 'Bound' } }]
  const context = contextOf({ ...healthy(), objects: { '/api/v1/persistentvolumes': volumes, ...objects } })

  const found = await claimsHaveData.run({ ...context, host: async () => localHost() })

  expect([statusOf(found), found.reason]).toEqual([status, expect.stringMatching(reason)])
})

test.each([
  ['has a ready pod', true, [true, false], 'passed'],
  ['has no ready pod', true, [false], 'failed'],
  ['selects nothing', true, [], 'failed'],
  ['was deleted', false, [], 'failed'],
])('the DNS Service %s', async (_, exists, readiness, status) => {
  const services = exists ? [{ metadata: { name: 'kube-dns' }, spec: { ports: [{ port: 53 }] } }] : []
  const endpoints = readiness.map((ready, at) => ({ addresses: [`10.1.0.${at}`], conditions: { ready } }))
  const slices = [{ metadata: { labels: { 'kubernetes.io/service-name': 'kube-dns' } }, endpoints }]
  const objects = async (path: string) =>
    path.includes('/services') ? services : path.includes('slices') ? slices : []

  expect(statusOf(await dnsHasEndpoints.run({ ...contextOf(healthy()), objects } as never))).toBe(status)
})

test.each([
  [
    "has the label of CoreDNS's Helm chart",
    'coredns',
    [{ addresses: ['10.1.0.1'] }],
    'passed',
    /^coredns: 1 pod/,
  ],
  ['has the slice that Kubernetes writes for no pods', 'kube-dns', null, 'failed', /no ready endpoints/],
])('the DNS Service %s', async (_, name, endpoints, status, reason) => {
  const labels = { 'k8s-app': name, 'kubernetes.io/service-name': name }
  const objects = async (path: string) =>
    !path.includes(name) ? [] : [{ metadata: { name, labels }, spec: { ports: [{ port: 53 }] }, endpoints }]

  const found = await dnsHasEndpoints.run({ ...contextOf(healthy()), objects } as never)

  expect([statusOf(found), found.reason]).toEqual([status, expect.stringMatching(reason)])
})

test.each([
  ['is empty', [], 'failed'],
  ['has files, which may or may not be the old ones', ['data'], 'not-checked'],
])('a provisioned directory that is newer than its volume, and %s', async (_, files, status) => {
  const path = mkdtempSync(join(tmpdir(), 'hf-claim-'))
  onTestFinished(() => rmSync(path, { recursive: true }))
  for (const file of files) writeFileSync(join(path, file), '')
  const annotations = { 'pv.kubernetes.io/provisioned-by': 'rancher.io/local-path' }
  const statusWith = async (creationTimestamp: string) => {
    const spec = { claimRef: { namespace: 'shop', name: 'db' }, hostPath: { path }, ...on('nodes-1') }
    const volumes = [{ metadata: { annotations, creationTimestamp }, spec, status: { phase: 'Bound' } }]
    const context = contextOf({ ...healthy(), objects: { '/api/v1/persistentvolumes': volumes } })
    return statusOf(await claimsHaveData.run({ ...context, host: async () => localHost() }))
  }

  expect(await statusWith(new Date().toISOString())).toBe('passed')
  expect(await statusWith('2020-01-01T00:00:00Z')).toBe(status)
})
