import { beforeAll, expect, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { kubectl, sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { diagnoseAndFix, diagnoseText, runFixes, untilDiagnosed } from '../../e2e/support/diagnosis.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { onEach } from '../../e2e/support/outages.ts'

/** Three masters and a worker that were never adopted. The endpoint is a name for the first master. */
const bed = hostBed('abcd')
const masters = () => bed.hosts.slice(0, 3)
const timeout = 600_000
const names = (found) => found.facts.hosts.map(({ name }) => name).sort()

beforeAll(async () => {
  await onEach(bed.hosts, `echo '${bed.host('a').address} api.shop.test' >>/etc/hosts`)
  await kubeadmCluster(bed.hosts, { endpoint: 'api.shop.test', masters: 3 })
}, timeout)

test('the first master and the worker lead to all masters', async () => {
  expect(names(await untilDiagnosed(bed.host('a'), 'three masters', [], []))).toEqual([
    'host-a',
    'host-b',
    'host-c',
  ])
  expect(names(await untilDiagnosed(bed.host('d'), 'a worker', [], []))).toHaveLength(4)
})

test('an endpoint whose name is gone', { timeout }, async () => {
  await sh(bed.host('b'), 'grep -v api.shop.test /etc/hosts >/root/hosts; cat /root/hosts >/etc/hosts')

  await untilDiagnosed(bed.host('a'), 'an endpoint without a name', ['endpoint-name'])
  await runFixes((await diagnoseText(bed.host('a'))).out, bed.hosts)

  await untilDiagnosed(bed.host('a'), 'three masters', [], [])
})

test('one cause on all masters gets one fix', { timeout }, async () => {
  const text = await diagnoseAndFix(
    { home: bed.home, masters: masters() },
    ['a bad kubelet flag'],
    ['kubelet-flag'],
  )

  expect(text.match(/Fix:/g)).toHaveLength(1)
})

test('a firewall between the members', { timeout }, async () => {
  const rule =
    "nft 'add table inet site; add chain inet site in { type filter hook input priority 0; }; add rule inet site in iif != lo tcp dport 2380 drop'"
  await onEach(masters(), rule)

  await untilDiagnosed(bed.host('a'), 'a firewall between the members', ['etcd-unreachable'])

  await onEach(masters(), 'nft delete table inet site')
})

test('a master is gone', { timeout }, async () => {
  await killMachine(bed.home, bed.host('c').machine)

  expect(await untilDiagnosed(bed.host('a'), 'one master is gone', ['master-down'])).toMatchObject({
    isApiUp: true,
  })
})

test('the second of two masters is gone, and the printed fix recovers', { timeout }, async () => {
  const master = bed.host('a')
  await withEtcdctl(master, 'etcdctl member remove $(etcdctl member list | grep host-c | cut -d , -f 1)')
  await kubectl(master, 'delete', 'node', 'host-c')
  await kubectl(master, 'create', 'configmap', 'last')
  await killMachine(bed.home, bed.host('b').machine)

  await untilDiagnosed(master, 'the second master is gone', ['quorum-lost'])
  const { out } = await diagnoseText(master)
  console.log(out)
  await runFixes(out, bed.hosts)

  await kubectl(master, 'get', 'configmap', 'last')
  await kubectl(master, 'create', 'configmap', 'after')
})
