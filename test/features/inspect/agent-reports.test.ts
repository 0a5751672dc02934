import { expect, test } from 'vitest'
import { pathOf } from '../../../src/agent/installed/manifest.ts'
import { clusterComponents } from '../../../src/agent/seats/installed/components.ts'
import { apiRoute } from '../../../src/core/plan/api-route.ts'
import { asMaster, newNode } from '../../../src/core/plan/host-node.ts'
import { gather } from '../../../src/features/inspect/gather.ts'
import { inspectionOf } from '../../../src/features/inspect/report.ts'
import { reportAnnotation, reportFormat } from '../../../src/kube/api/node-report.ts'
import type { BalancerSpec } from '../../../src/spec/types.ts'
import { declare } from '../../operations/support.ts'
import { addressOf, clusterOf, type Described } from './clusters.ts'

const nowMs = Date.parse('2026-12-01')
const ago = (minutes: number) => new Date(nowMs - minutes * 60_000).toISOString()
const masters = ['master-1', 'master-2', 'master-3']
const name = 'api.shop.internal'
const converted: Described = { cluster: 'holdfast-hosts', endpoint: name, dns: ['master-1', 'master-2'] }
const demo: Described = {
  cluster: 'holdfast-seats',
  nodes: 'master-1:a master-2:b master-3:c worker-1:a',
  dns: ['master-1', 'master-2'],
}

const ofSeats = (voters = masters) =>
  Object.fromEntries(masters.map((member) => [member, { at: ago(1), etcd: { member, voters } }]))

/** What the agents observe once every host has the route that a conversion gives it. */
function ofHosts(balancer?: BalancerSpec, spare?: string) {
  const nodes = [...masters, 'worker-1', 'worker-2'].map((one) => {
    const isInPool = !!spare && [...masters, spare].includes(one)
    const node = { ...newNode({ name: one, address: addressOf(one) }), isInPool, isPrepared: isInPool }
    return masters.includes(one) ? asMaster(node) : node
  })
  return Object.fromEntries(
    nodes.map((node) => {
      const { address, targets, gateway } = apiRoute(node, nodes, masters, balancer)
      const report = {
        at: ago(1),
        ...ofSeats()[node.name],
        kubeletHost: node.name === 'master-1' ? node.address : name,
        endpoint: { name, address, isLocal: ['127.0.0.1', node.address].includes(address) },
        backends: targets.length > 0 ? targets : undefined,
        gateway,
      }
      return [node.name, report]
    }),
  )
}

const changed = (reports, node: string, change: object) => ({
  ...reports,
  [node]: { ...reports[node], ...change },
})

/** Replaces kubeadm's ConfigMaps, kube-proxy and CoreDNS with those that the coordinating master installs. */
function installComponents(objects, address = '10.213.0.1'): void {
  const master = { cluster: declare({}).cluster, endpoint: { address, port: 6443 }, machine: {} }
  for (const one of clusterComponents({ master, zones: 3, caPem: 'ca' }).flatMap(
    ({ manifests }) => manifests,
  )) {
    objects[pathOf(one)] = one
    for (const { metadata, spec } of objects['/api/v1/pods'])
      if (metadata.ownerReferences?.[0].name === one.metadata.name)
        Object.assign(spec, one.spec?.template?.spec)
  }
}

/** @returns the answers for the masters, then for the workers: `y`, `n` or `u` */
async function survives(described: Described, reports, assumed: string[] = []): Promise<string> {
  const { version, objects, metrics } = clusterOf(described)
  if (described.cluster === 'holdfast-seats') installComponents(objects, described.endpoint)
  for (const { metadata } of objects['/api/v1/nodes']) {
    const report = reports[metadata.name]
    if (report) metadata.annotations = { [reportAnnotation]: reportFormat.write(report) }
  }
  const source = {
    version,
    pems: {},
    each: async (path, visit) => (objects[path.split('?')[0]] ?? []).map(visit),
    tryGet: async (path) => objects[path],
    metrics: async (path) => metrics(path),
    resolve: async () => [],
  }
  const facts = await gather(source as never, { exec: false })
  // On its own, such a certificate suggests a load balancer on every node.
  facts.servingCertificate = { dnsNames: [name], ipAddresses: masters.map(addressOf) } as never
  const { nodes } = inspectionOf(facts, { cluster: 'shop', nowMs, assumed, withZones: true })
  return nodes.map((node, at) => `${at === masters.length ? ' ' : ''}${node.survives[0]}`).join('')
}

const first = (change: object) => changed(ofSeats(), 'master-1', change)

test.each([
  ['the demo', {}, ofSeats(), 'yyy n'],
  [
    'metrics-server on a master',
    { aggregated: [{ name: 'metrics.k8s.io', on: ['master-1'] }] },
    ofSeats(),
    'yyy n',
  ],
  ['AWS', { nodes: undefined, endpoint: 'shop-api.elb.eu-west-1.amazonaws.com' }, ofSeats(), 'yyy yy'],
  ['older agents', {}, {}, 'uuu n'],
  ['a stale report', {}, first({ at: ago(4) }), 'uuu n'],
  ['a report from the future', {}, first({ at: ago(-4) }), 'uuu n'],
  ['an invalid time', {}, first({ at: 'now' }), 'uuu n'],
  ['a newer format', {}, first({ version: 2 }), 'uuu n'],
  ['a corrupt report', {}, first({ etcd: 3 }), 'uuu n'],
  ['a member without quorum', {}, first({ etcd: undefined }), 'uuu n'],
  ['a split brain', {}, first({ etcd: { member: 'master-1', voters: ['master-1'] } }), 'uuu n'],
  ['a copied report', {}, first(ofSeats()['master-2']), 'uuu n'],
  ['a leftover member', {}, ofSeats([...masters, 'ghost']), 'nnn n'],
  ['a master that failed after its report', { notReady: ['master-3'] }, ofSeats(), 'nny n'],
])('seats: %s', async (_name, described, reports, expected) => {
  expect(await survives({ ...demo, ...described }, reports)).toBe(expected)
})

const vip = ofHosts({ kind: 'vip', address: '10.0.0.100' })
const external = ofHosts({ kind: 'external', address: '10.0.0.100' })
const worker = (change: object) => changed(ofHosts(), 'worker-1', change)
const noGateway = { gateway: undefined }

test.each([
  ['a conversion', ofHosts(), 'yyy yy'],
  ['a spare', ofHosts(undefined, 'worker-2'), 'yyy yy'],
  ['a VIP', vip, 'yyy yy'],
  ['keepalived on one master', changed(changed(vip, 'master-2', noGateway), 'master-3', noGateway), 'nyy yy'],
  [
    'masters whose keepalived check fails',
    changed(changed(vip, 'master-2', { backends: undefined }), 'master-3', {
      backends: ['10.0.0.1', '10.0.0.2'],
    }),
    'nyy yy',
  ],
  ['nginx', ofHosts({ kind: 'nginx', host: 'worker-2' }), 'yyy yn'],
  ['an external load balancer', external, 'uuu uu'],
  ['a stale worker', worker({ at: ago(16) }), 'uuu uu'],
  ['a stopped HAProxy', worker({ backends: undefined }), 'uuu uu'],
  ['one reachable backend', worker({ backends: ['10.0.0.2'] }), 'yny yy'],
  ['a kubelet with the old address', worker({ kubeletHost: '10.0.0.1' }), 'nyy yy'],
  [
    'a name that leads to one master',
    worker({ endpoint: { name, address: '10.0.0.3', isLocal: false } }),
    'yyn yy',
  ],
  [
    "the user's own endpoint",
    Object.keys(vip).reduce((all, node) => changed(all, node, { endpoint: undefined }), ofHosts()),
    'uuu uu',
  ],
])('hosts: %s', async (_name, reports, expected) => {
  expect(await survives(converted, reports)).toBe(expected)
})

test('--assume-ha settles an unknown route, but not an observed single point of failure', async () => {
  expect(await survives(converted, external, [name])).toBe('yyy yy')
  expect(await survives(converted, external, ['10.0.0.100'])).toBe('yyy yy')
  expect(await survives(converted, worker({ backends: ['10.0.0.2'] }), [name])).toBe('yny yy')
})
