/**
 * What every cloud and control plane must do for a healthy cluster with three masters. It changes nothing. It is a program,
 * because each cloud's tests have an environment of their own: `node running-cluster.ts CLUSTER`.
 */

import assert from 'node:assert/strict'
import { agentFiles } from '../../src/agent/tasks/protocol.ts'
import { createCli } from '../../src/cli/context.ts'
import { processIo } from '../../src/cli/io.ts'
import type { Cloud } from '../../src/clouds/cloud.ts'
import type {
  ApiAccess,
  DataProtection,
  EtcdClusters,
  Upkeep,
} from '../../src/control-plane/control-plane.ts'
import type { Machine } from '../../src/core/inventory.ts'
import { kubeApi } from '../../src/kube/api/api.ts'
import { etcdClients } from '../../src/kube/etcd/view.ts'
import type { Cluster } from '../../src/operations/operation.ts'
import { openCluster } from '../../src/operations/operation.ts'

const [cluster = ''] = process.argv.slice(2)
const ids = (items: readonly { id: string }[]) => items.map(({ id }) => id).sort()

async function machinesOf({ cloud, provider }: Cluster): Promise<Machine[]> {
  const { machines, endpoint } = await cloud.observe(cluster)
  const masters = machines.filter(({ role }) => role === 'master')
  assert.deepEqual(
    masters.map(({ state }) => state),
    ['running', 'running', 'running'],
  )
  assert.equal(new Set(machines.map(({ address }) => address)).size, machines.length)
  assert.ok(endpoint?.port)
  assert.equal(await provider.withOperatorLock(cluster, async () => 'result'), 'result')
  return masters
}

async function machineAccess({ cloud, provider }: Cluster, { id }: Machine): Promise<void> {
  const host = await provider.agentHost(id)
  assert.equal((await host.run(['id', '-u'])).stdout, '0\n')
  await host.run(['test', '-f', agentFiles.bundle])
  await assert.rejects(host.run(['sh', '-c', 'exit 7']), { exitStatus: 7 })
  await assert.rejects(cloud.host('i-0123456789abcdef0'), { code: /^machine-/ })
  assert.ok(provider.masterComponents.includes('etcd-main'))
}

async function clusterNetwork(cloud: Cloud, masters: Machine[]): Promise<void> {
  await cloud.refreshNetwork?.(cluster)
  const targets = await cloud.endpointTargets?.(cluster)
  if (targets) assert.deepEqual(targets.map(({ name }) => name).sort(), ids(masters))
}

async function backups({ provider }: Cluster): Promise<void> {
  const store = await provider.backups(cluster)
  for (const backup of (await store.list(cluster)).slice(0, 1)) await store.verify(backup)
}

async function apiAccess(plane: ApiAccess, master: Machine): Promise<void> {
  const { server, certificateName: serverName, caPem: ca, proxy } = await plane.administrator()
  const { certPem: cert, keyPem: key } = await plane.issueCertificate('conformance', 60_000)
  const [own, issued] = [
    kubeApi(await plane.apiserver(master)),
    kubeApi({ server, serverName, ca, proxy, cert, key }),
  ]
  await own.get('/api/v1/namespaces/kube-system')
  await assert.rejects(issued.get('/api/v1/namespaces/kube-system'), { status: 403 })
  for (const api of [own, issued]) api.close()
}

async function etcdClusters(plane: EtcdClusters, masters: Machine[]): Promise<void> {
  const [access, members] = [await plane.etcdAccess(), await plane.etcdStatus()]
  const clients = etcdClients(access.identity, 10_000)
  assert.deepEqual(ids(access.masters), ids(masters))
  for (const name of plane.etcdNames) {
    const own = members.filter(({ etcd }) => etcd === name)
    assert.deepEqual(own.map(({ state }) => state).sort(), ['follower', 'follower', 'leader'])
    assert.deepEqual(ids((await clients.of(access.masters[0], name).memberList()).members), ids(own))
  }
  clients.close()
}

async function upkeep(plane: Upkeep): Promise<void> {
  const results = await plane.check({ isThorough: false, waiting: undefined })
  assert.ok(results.some(({ name }) => name.includes('etcd')))
  assert.deepEqual(
    results.filter(({ ok }) => !ok),
    [],
  )
}

async function dataProtection(plane: DataProtection, masters: Machine[]): Promise<void> {
  assert.notEqual((await plane.snapshotKeys()).length, 0)
  for (const { decision, copies } of (
    await plane.surveyData({ backups: async () => [], asStep: (look) => look(() => {}) })
  ).etcds) {
    assert.equal(decision.do, 'nothing')
    assert.deepEqual(
      copies
        .filter(({ kind }) => kind === 'member')
        .map(({ where }) => where)
        .sort(),
      ids(masters),
    )
  }
}

await createCli(processIo()).operate({}, async (operation) => {
  const opened = await openCluster(operation, cluster)
  const plane = await opened.controlPlane()
  const masters = await machinesOf(opened)
  await upkeep(plane)
  await machineAccess(opened, masters[0])
  await clusterNetwork(opened.cloud, masters)
  await backups(opened)
  await apiAccess(plane, masters[0])
  await etcdClusters(plane, masters)
  await dataProtection(plane, masters)
})
process.exit(0)
