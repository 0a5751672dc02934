import { beforeAll, expect, test } from 'vitest'
import { reportAnnotation } from '../../../src/kube/api/node-report.ts'
import { kubectl, withEtcdctl } from '../../e2e/support/administrator.ts'
import { get, nodes, type Target, targetIn } from '../../e2e/support/client.ts'
import { convertTo, hostBed } from '../../e2e/support/host-bed.ts'
import { expectMasterVerdict } from '../../e2e/support/inspector.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { eventually } from '../../e2e/support/wait.ts'

/* The README's conversion, seen through a read-only kubeconfig. */
const bed = hostBed('abcd')
let admin: Target

const run = (...words: string[]) => kubectl(bed.host('a'), '--namespace=kube-system', ...words)
const dnsSpec = async () =>
  (await get<{ spec: object }>(admin, '/apis/apps/v1/namespaces/kube-system/deployments/coredns')).spec

beforeAll(async () => {
  admin = targetIn(await kubeadmCluster(bed.hosts))
  const workers = ['host-b', 'host-c', 'host-d']
  await run('cordon', ...workers)
  await run('set', 'env', 'deployment/coredns', 'EDITED=yes')
  await run('rollout', 'status', 'deployment/coredns')
  await run('uncordon', ...workers)
  await bed.run(bed.adoption())
})

test('the conversion spreads CoreDNS without editing it, and any master can fail', async () => {
  const before = await dnsSpec()

  const { code, said } = await bed.start(convertTo('abc'))

  expect([code, said]).toEqual([0, expect.stringContaining('Spread CoreDNS')])
  expect(await dnsSpec()).toEqual(before)
  await expectMasterVerdict(admin, 'yes')
})

test('the agents reveal a leftover etcd member', async () => {
  const peer = `https://${bed.address(99)}:2380`
  const etcdctl = (script: string) => eventually(script, 60_000, () => withEtcdctl(bed.host('a'), script))

  await etcdctl(`etcdctl member add ghost --peer-urls=${peer}`)

  await expectMasterVerdict(admin, 'no').finally(() =>
    etcdctl(`etcdctl member remove "$(etcdctl member list | grep -F ${peer} | cut -d, -f1)"`),
  )
})

test('a spare does not change the verdict', async () => {
  await bed.run(['host', 'convert', 'shop', '--spares=host-d', '--yes'])

  await expectMasterVerdict(admin, 'yes')
})

test('a release removes the reports', async () => {
  await bed.run(['host', 'release', 'shop'])

  expect(JSON.stringify(await nodes(admin))).not.toContain(reportAnnotation)
  await expectMasterVerdict(admin, 'unknown')
})
