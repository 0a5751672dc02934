import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { kubectl, sh, stateOf } from '../../e2e/support/administrator.ts'
import { call, get, type Target, targetIn } from '../../e2e/support/client.ts'
import { expectReporting, hostBed } from '../../e2e/support/host-bed.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { untilMasters } from '../../e2e/support/pool.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { addSpare, adopt, changeSpec, losingNoWrites, routesOf, validate } from './common.ts'
import { expectLoaded, loadKubeVip, startKubeVip } from './kube-vip.ts'

/** Three masters with an audit log share a VIP through static pods. host-e is not a node. */
const bed = hostBed('abcde')
const { start, run, host } = bed
const hosts = (letters: string) => [...letters].map(host)
const vip = () => bed.address(90)
const manifests = (letter: string) => sh(host(letter), 'ls /etc/kubernetes/manifests')
let client: Target

beforeAll(async () => {
  const policy = '/etc/kubernetes/pki/audit.yaml'
  const rules = 'rules: [{level: Metadata, namespaces: [audited]}]'
  await loadKubeVip(bed.hosts, bed.home.cache, await bed.newFolder())
  for (const one of hosts('abc')) {
    await one.host.writeFile(policy, `apiVersion: audit.k8s.io/v1\nkind: Policy\n${rules}`)
    await startKubeVip(one, vip(), one === host('a') ? 'super-admin.conf' : 'admin.conf')
  }
  const extraArgs = [
    { name: 'audit-log-path', value: '-' },
    { name: 'audit-policy-file', value: policy },
  ]
  const kubeconfig = await kubeadmCluster(hosts('abcd'), {
    endpoint: vip(),
    masters: 3,
    edit(document) {
      if (document.controlPlaneEndpoint) document.apiServer = { extraArgs }
    },
  })
  client = targetIn(kubeconfig)
  await adopt(bed, vip())
})

/** The source address that the audit log records for a request from this computer. */
async function auditedSource(name: string): Promise<string> {
  await call(client, 'GET', `/api/v1/namespaces/audited/configmaps/${name}`)
  return eventually('the request is logged', 10_000, async () => {
    const logs = hosts('abcd').map((one) =>
      sh(one, 'grep -hs "configmaps/$1" /var/log/pods/*apiserver*/*/*.log || :', name),
    )
    return /"sourceIPs":\["(.*?)"/.exec((await Promise.all(logs)).join())[1]
  })
}

test('adding a spare changes no route, and is undone without a trace', async () => {
  const [state, routes] = [await stateOf(host('a'), hosts('abcd')), await routesOf(hosts('abc'), hosts('d'))]
  console.log((await start(addSpare)).said)

  await losingNoWrites(client, () => run([...addSpare, '--yes']))

  expect(await manifests('d')).toBe('')
  expect(await auditedSource('kept')).toBe(bed.address(1))

  await run(['host', 'convert', 'shop', '--undo', '--yes'])

  expect(await routesOf(hosts('abc'), hosts('d'))).toEqual(routes)
  expect(await stateOf(host('a'), hosts('abcd'))).toEqual(state)
})

test('afterwards, `kubeadm join`, a copied admin.conf and an exported kubeconfig use the VIP', async () => {
  await run([...addSpare, '--yes'])

  const joinCommand = await sh(host('b'), 'kubeadm token create --print-join-command')
  await sh(host('e'), `${joinCommand.trim()} --ignore-preflight-errors=all`)
  await run(['export', 'kubeconfig', 'shop'])

  const copied = targetIn(await host('d').host.readFile('/etc/kubernetes/admin.conf'))
  await eventually('it is a node', 30_000, () => get(copied, '/api/v1/nodes/host-e'))
  expect(await readFile(join(bed.computer, 'config'), 'utf8')).toContain(`https://${vip()}:6443`)
  await killMachine(bed.home, host('e').machine)
  await kubectl(host('b'), 'delete', 'node', 'host-e')
})

test('the spare starts kube-vip when it replaces a master, and that host stops it', async () => {
  await losingNoWrites(client, async () => {
    await killMachine(bed.home, host('a').machine)
    await untilMasters(client, hosts('bcd'))
  })
  await restartHost(bed.home, host('a'))

  await eventually('kube-vip has moved', 240_000, async () => {
    expect(await manifests('a')).toBe('')
    await sh(host('a'), '! pgrep -x kube-vip')
    await sh(host('d'), 'pgrep -x kube-vip')
  })
  await expectReporting(client)
  console.log(await run(validate))
})

test('kube-vip loads renewed certificates', async () => {
  await run(['certs', 'renew', 'shop'])

  for (const one of hosts('bcd'))
    await eventually('it has restarted', 90_000, () => expectLoaded(one, 'admin.conf'))
})

test('a master becomes a worker, and its kube-vip and keys go', async () => {
  // The spare is prepared again, as in an upgrade.
  await sh(host('a'), 'rm -r /etc/kubernetes/holdfast-spare')
  await run(['update', 'cluster', 'shop', '--yes'])

  await run(['host', 'convert', 'shop', '--masters=host-a,host-c,host-d', '--spares=none', '--yes'])

  await untilMasters(client, hosts('acd'))
  await expectReporting(client)
  await expectLoaded(host('a'), 'super-admin.conf')
  expect(
    await sh(
      host('b'),
      'find /etc/kubernetes -name "*.key" -o -name "admin.conf*" -o -path "*/manifests/*.yaml"',
    ),
  ).toBe('')
})

test("behind Holdfast's load balancers, `redirect: false` keeps the clients' addresses", async () => {
  const { code, said } = await start(['host', 'convert', 'shop', '--balancer=per-node', '--yes'])
  expect(code, said).toBe(0)
  expect(said).toContain('balancer.redirect')
  expect(await auditedSource('proxied')).not.toBe(bed.address(1))

  await changeSpec(bed, { balancer: { kind: 'per-node', redirect: false } })
  await run(['update', 'cluster', 'shop', '--yes'])

  expect(await auditedSource('direct')).toBe(bed.address(1))
})
