import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { podSettings } from '../../../src/control-plane/kubeadm/manifests/pod-settings.ts'
import { masterManifests } from '../../../src/core/plan/host-node.ts'
import { sh } from '../../e2e/support/administrator.ts'
import { call, get, type Target, targetIn } from '../../e2e/support/client.ts'
import { hostBed, watchForOutage } from '../../e2e/support/host-bed.ts'
import { eventually } from '../../e2e/support/wait.ts'

const bed = hostBed('abc')
const { host } = bed
const update = ['update', 'cluster', 'farm', '--yes']
const manifest = (letter: string, component: string): Promise<string> =>
  host(letter).host.readFile(`/etc/kubernetes/manifests/${component}.yaml`)
const pidsOn = (letter: string, programs: string): Promise<string> => sh(host(letter), `pidof ${programs}`)
const configMap = async (name: string): Promise<Record<string, string>> =>
  (await get<{ data: Record<string, string> }>(target, `/api/v1/namespaces/kube-system/configmaps/${name}`))
    .data

let target: Target
let original: Record<string, string>

async function declare(masters: string, settings: object, verb = 'replace'): Promise<void> {
  const hosts = bed.hosts.map(({ name, ssh }) => ({
    name,
    role: masters.includes(name.slice(-1)) ? 'master' : 'node',
    ...ssh,
  }))
  const addons = { storage: false, loadBalancer: false, metricsServer: false }
  const spec = { cloud: 'hosts', hosts, addons, ...settings }
  const file = await bed.declare(spec)
  await bed.run([verb, '-f', file, ...(verb === 'create' ? ['--accept-new-host-keys'] : [])])
}

/** With `-t`, the first test that runs creates it. */
async function ensureCluster(masters: string): Promise<void> {
  if (target) return
  bed.env = { TOKENS: 'rumpelstiltskin,miller,1' }
  await declare(masters, {}, 'create')
  await bed.run(update)
  target = {
    ...targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf')),
    server: `https://${host('a').address}:6443`,
  }
  original = Object.fromEntries(
    await Promise.all(masterManifests.map(async (name) => [name, await manifest('a', name)])),
  )
}

async function expectNoSteps(): Promise<void> {
  expect(JSON.parse(await bed.run(['update', 'cluster', 'farm', '-o', 'json'])).steps).toEqual([])
}

const crashing = { 'audit-log-mode': 'nonsense' }
const tokens = '/etc/kubernetes/extra/tokens'
const first = {
  // The manifest has the first flag already.
  apiServer: { extraArgs: { 'audit-log-maxage': '7', 'token-auth-file': tokens } },
  files: [{ path: tokens, content: { fromEnv: 'TOKENS' }, roles: ['master'] }],
}
const many = {
  ...first,
  etcd: { extraArgs: { 'max-txn-ops': '256' } },
  auditPolicy: { rules: [{ level: 'Request', resources: [{ group: '', resources: ['namespaces'] }] }] },
  kubelet: { maxPods: 77 },
  kubeProxy: { metricsBindAddress: '127.0.0.1:10333' },
  sysctls: { 'net.ipv4.tcp_keepalive_time': '654' },
  registries: [{ name: 'registry.test', mirrors: [{ url: 'http://127.0.0.1:5000' }] }],
}

test('a single master rolls back a flag that crashes its apiserver', async () => {
  await ensureCluster('a')
  await declare('a', { apiServer: { extraArgs: crashing } })

  const { code, said } = await bed.start(update)

  expect(code, said).not.toBe(0)
  expect(said).toMatch(/kube-apiserver is unhealthy: .*nonsense/)
  expect(await manifest('a', 'kube-apiserver')).toBe(original['kube-apiserver'])
  await get(target, '/api/v1/nodes')
})

test('it does so too if the command and its task are killed', async () => {
  const running = bed.start(update)
  await eventually('it has the flag', 90_000, async () =>
    expect(await manifest('a', 'kube-apiserver')).toContain('nonsense'),
  )

  await sh(host('a'), `kill -9 $(grep -las 'apply-setting[s]' /proc/[0-9]*/cmdline | cut -d / -f 3)`)

  expect((await running).code).not.toBe(0)
  await eventually('the guard has ended', 120_000, () =>
    sh(host('a'), '[ ! -e /etc/systemd/system/holdfast-settings-guard.service ]'),
  )
  expect(await manifest('a', 'kube-apiserver')).toBe(original['kube-apiserver'])
  await get(target, '/api/v1/nodes')
})

test('a kubelet and a kube-proxy that crash get their previous settings back', async () => {
  await ensureCluster('a')
  const proxy = parse((await configMap('kube-proxy'))['config.conf'] ?? '')

  await declare('a', { kubelet: { cpuManagerPolicy: 'nonsense' } })
  const ofKubelet = await bed.start(update)
  await declare('a', { kubeProxy: { nodePortAddresses: ['nonsense'] } })
  const ofProxy = await bed.start(update)
  await declare('a', { kubelet: { maxPods: 1 } })
  const ofPods = await bed.start(update)

  expect(ofKubelet.said).toMatch(/kubelet is unhealthy: .*nonsense.*\n.*were rolled back\./)
  expect(ofProxy.said).toMatch(/kube-proxy on host-a is unhealthy: .*nonsense.*\n.*were rolled back\./)
  expect(ofPods.said).toMatch(/kubelet rejected (etcd|kube-).*\n.*were rolled back\./)
  for (const component of masterManifests) await pidsOn('a', component)
  expect(parse((await configMap('kube-proxy'))['config.conf'] ?? '')).toEqual(proxy)
  expect(Object.keys(await configMap('kubeadm-config'))).toEqual(['ClusterConfiguration'])
})

test('new masters get the settings with the manifests of the first', async () => {
  await ensureCluster('a')
  await declare('a', first)
  await bed.run(update)

  await bed.run(['host', 'convert', 'farm', '--masters=host-a,host-b,host-c', '--yes'])

  expect(await manifest('c', 'kube-apiserver')).toContain('--audit-log-maxage=7')
  await expectNoSteps()
})

test('settings of several kinds take effect, and no request fails', async () => {
  await ensureCluster('abc')
  await declare('abc', many)
  const containerd = await pidsOn('b', 'containerd')
  const scheduler = await manifest('b', 'kube-scheduler')
  const expectNoOutage = await watchForOutage(target)

  await bed.run(update)

  await expectNoSteps()
  for (const letter of 'abc') {
    const node = await get<{ status: { capacity: object } }>(target, `/api/v1/nodes/host-${letter}`)
    expect(node.status.capacity).toMatchObject({ pods: '77' })
    await sh(
      host(letter),
      `set -ex
      grep -qa max-txn-ops=256 /proc/$(pidof etcd)/cmdline
      [ $(cat /proc/sys/net/ipv4/tcp_keepalive_time) = 654 ]
      ss -Hltn 'sport = :10333' | grep -q .
      grep -q rumpelstiltskin ${tokens}
      grep -q 127.0.0.1:5000 /etc/containerd/certs.d/registry.test/hosts.toml
      [ $(grep -c rumpelstiltskin /etc/holdfast/host.json) = 0 ]`,
    )
  }
  await sh(host('a'), `grep -q '"level":"Request"' /var/log/kubernetes/audit.log`)
  expect(await pidsOn('b', 'containerd')).toBe(containerd)
  expect(await manifest('b', 'kube-scheduler')).toBe(scheduler)
  await expectNoOutage()
})

test('validate reports settings that were undone by hand, and an update applies them again', async () => {
  await ensureCluster('abc')
  await declare('abc', many)
  await bed.run(update)
  const validate = ['validate', 'cluster', 'farm', '--quick']
  const registry = '/etc/containerd/certs.d/registry.test/hosts.toml'
  expect((await bed.start(validate)).said).toMatch(/Applied settings are in effect +yes/)
  await sh(
    host('b'),
    `set -e
    rm ${registry}
    export KUBECONFIG=/etc/kubernetes/admin.conf
    kubectl -n kube-system get configmap kube-proxy -o yaml | sed s/:10333/:10444/ | kubectl replace -f -`,
  )

  const { said } = await bed.start(validate)
  await bed.run(update)

  expect(said).toMatch(/Applied settings are in effect +NO/)
  for (const part of [registry, '127.0.0.1:10444']) expect(said).toContain(part)
  await sh(host('b'), `[ -s ${registry} ]`)
  expect((await configMap('kube-proxy'))['config.conf']).toContain(':10333')
  await expectNoSteps()
})

test('a flag that crashes the apiserver stops at the first master, and no request fails', async () => {
  await declare('abc', { ...many, apiServer: { extraArgs: { ...first.apiServer.extraArgs, ...crashing } } })
  const others = await pidsOn('b', 'kube-apiserver')
  const expectNoOutage = await watchForOutage(target)

  const { code, said } = await bed.start(update)

  await expectNoOutage()
  expect(code, said).not.toBe(0)
  expect(said).toMatch(/host-a: kube-apiserver is unhealthy: .*nonsense/)
  expect(await pidsOn('b', 'kube-apiserver')).toBe(others)
  await declare('abc', many)
  expect(await bed.run(update)).toMatch(/Done: 1 step\n +~ spec on /)
  await expectNoSteps()
})

/** What `kubeadm upgrade` does with kubeadm-config and the apiserver's manifest. */
const rewrite = `set -e
export KUBECONFIG=/etc/kubernetes/admin.conf
kubectl -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration} >/root/kubeadm.yaml
cat >>/root/kubeadm.yaml <<END
---
{"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": "$ADDRESS"}}
END
kubeadm init phase upload-config kubeadm --config /root/kubeadm.yaml
kubeadm init phase control-plane apiserver --config /root/kubeadm.yaml`

test('removing the settings restores everything, also after kubeadm has written a manifest again', async () => {
  const edited = await manifest('c', 'kube-apiserver')
  await sh(host('c'), `ADDRESS=${host('c').address}\n${rewrite}`)
  expect(podSettings(await manifest('c', 'kube-apiserver'), 'kube-apiserver')).toEqual(
    podSettings(edited, 'kube-apiserver'),
  )
  await declare('abc', {})

  await bed.run(update)

  await expectNoSteps()
  for (const name of masterManifests) expect(await manifest('a', name)).toBe(original[name])
  for (const letter of 'bc') {
    const text = (await manifest(letter, 'kube-apiserver')).replaceAll(
      host(letter).address,
      host('a').address,
    )
    expect(podSettings(text, 'kube-apiserver')).toEqual(
      podSettings(original['kube-apiserver'] ?? '', 'kube-apiserver'),
    )
    await sh(host(letter), `[ ! -e ${tokens} ] && [ ! -e /etc/kubernetes/holdfast-settings ]`)
  }
  const kubeadm = await configMap('kubeadm-config')
  expect(Object.keys(kubeadm)).toEqual(['ClusterConfiguration'])
  expect(kubeadm['ClusterConfiguration']).toMatch(/audit-log-maxage\s+value: "30"/)
  expect(kubeadm['ClusterConfiguration']).not.toMatch(/max-txn-ops|holdfast-settings/)
  expect((await configMap('kube-proxy'))['config.conf']).not.toContain('10333')
})

test('the load balancers were told of each restart, and use every apiserver again', async () => {
  for (const letter of 'abc') {
    expect(await sh(host(letter), 'journalctl --no-pager --unit=holdfast-balancer')).toMatch(/enters drain/)
    await sh(host(letter), '! systemctl is-active --quiet holdfast-drain-limit')
  }
})

test('an update raises the quota of a full etcd, and writes succeed again', async () => {
  const withQuota = (mib: number) => ({
    etcd: { extraArgs: { 'quota-backend-bytes': String(mib * 2 ** 20) } },
  })
  await ensureCluster('abc')
  await declare('abc', withQuota(32))
  await bed.run(update)
  const ballast = { metadata: { generateName: 'ballast-' }, data: { text: 'x'.repeat(900_000) } }
  const write = () => call(target, 'POST', '/api/v1/namespaces/default/configmaps', ballast, 20_000)
  await eventually('etcd stays full', 300_000, async () => {
    for (let count = 0; count < 40 && (await write()).status === 201; count++);
    expect((await bed.start(['validate', 'cluster', 'farm', '--quick'])).said).toMatch(/MiB are\s+in\s+use/)
  })

  await declare('abc', withQuota(256))
  await bed.run(update)

  expect((await write()).status).toBe(201)
  await expectNoSteps()
})
