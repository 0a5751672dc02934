import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { repairPart } from '../../../src/state/store/heartbeats.ts'
import { sh } from '../../e2e/support/administrator.ts'
import { call, nodes, type Target, targetIn } from '../../e2e/support/client.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { makeOlder, olderVersion } from '../../e2e/support/older-version.ts'
import { agentKb, leaderFirst, leads, untilMasters, votersOf } from '../../e2e/support/pool.ts'
import { restartHost, type TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'
import { expectUsable, useBrowser } from '../../features/web/browser.ts'

/** Three masters and a spare that Holdfast created. No command runs while they heal. */
const bed = hostBed('abcd')
const { start, run, host } = bed
const open = useBrowser()
const afterMs = 30_000
let admin: Target
let file: string
let masters: TestHost[]
let spare: TestHost

const through = ({ address }: TestHost): Target => ({ ...admin, server: `https://${address}:6443` })
const plan = async () => JSON.parse(await run(['update', 'cluster', 'farm', '--output=json']))
const validated = (pattern: RegExp) =>
  eventually(
    'validate says so',
    90_000,
    async () => expect((await start(['validate', 'cluster', 'farm', '--quick'])).said).toMatch(pattern),
    3_000,
  )

beforeAll(async () => {
  const hosts = bed.hosts.map(({ name, ssh }, at) => ({ name, role: at < 3 ? 'master' : 'spare', ...ssh }))
  const spec = {
    hosts,
    addons: { storage: false, metricsServer: false },
    repair: { after: '30s', boot: '30s' },
  }
  file = await bed.declare(spec)
  await run(['create', '-f', file, '--accept-new-host-keys'])
  console.log(await run(['update', 'cluster', 'farm', '--yes']))
  admin = targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf'))
  masters = [...'abc'].map(host)
  spare = host('d')
})

test('a new cluster has its spare ready, and nothing is left to do', async () => {
  await sleep(25_000)

  expect(await run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])).toMatch(
    /Self-healing is ready +yes +spare: host-d/,
  )
  expect(await plan()).toMatchObject({ steps: [] })
  expect(await sh(spare, 'ls /etc/kubernetes/manifests; pgrep -x etcd || :')).toBe('')
})

test('a spare without crictl misses an image that was removed, pulls it again, and pins it', async () => {
  const image = `registry.k8s.io/kube-scheduler:v${kubernetes.defaultVersion}`
  const ctr = 'ctr --namespace=k8s.io images'
  await spare.host.upload(join(import.meta.dirname, '../conformance/registry-server.ts'), '/root/registry.ts')
  await sh(
    spare,
    `! command -v crictl; mkdir -p /root/registry /etc/containerd/certs.d/registry.k8s.io; cd /root/registry
    echo 'server = "http://127.0.0.1:5000"' >/etc/containerd/certs.d/registry.k8s.io/hosts.toml
    ${ctr} export image.tar ${image}; tar -xf image.tar --transform='s,blobs/sha256/,sha256:,'
    printf '{"%s": "%s"}' ${image.split('/')[1]} $(grep -oE 'sha256:[0-9a-f]+' index.json | head -n 1) >tags.json
    ${ctr} remove ${image}`,
  )
  await validated(/host-d: this spare cannot replace a master: it is missing image \S+kube-scheduler.*5000/)

  await sh(
    spare,
    'systemd-run --unit=registry /opt/holdfast/node /root/registry.ts /root/registry http://127.0.0.1:5000',
  )

  await validated(/Self-healing is ready +yes +spare: host-d/)
  expect(await sh(spare, `systemctl stop registry; ${ctr} list name==${image}`)).toContain('pinned=pinned')
})

test('a master that only the leader cannot reach stays, and another one leads', async () => {
  const [leader, cut] = await leaderFirst(masters)
  const before = await votersOf(leader)
  const rule = `table ip cut { chain out { type filter hook output priority 0; ip daddr ${cut.address} tcp dport 2379 drop; }; }`
  await sh(leader, 'nft "$1"', rule)

  await sleep(afterMs + 15_000)
  await sh(leader, 'nft delete table ip cut')

  expect(await leads(leader)).toBe(false)
  expect(await votersOf(leader)).toEqual(before)
})

test('a member that was stopped on purpose stays, and a kubelet that stopped is started', async () => {
  const [leader, stopped] = await leaderFirst(masters)
  const before = await votersOf(leader)
  await run(['component', 'stop', 'etcd', '--on', stopped.name, '--name=farm'])
  await sh(spare, 'systemctl stop kubelet')

  await sleep(afterMs + 15_000)

  expect(await votersOf(leader)).toEqual(before)
  await sh(spare, 'systemctl is-active kubelet')
  await validated(/it is left alone: a component is stopped on purpose/)
  await run(['component', 'start', '--name=farm'])
})

test('validate and get machines report an outdated spare', async () => {
  await sh(
    spare,
    'sed -i s/--leader-elect=true/--leader-elect=false/ /etc/kubernetes/holdfast-spare/kube-scheduler.yaml',
  )

  await validated(/host-d: this spare cannot replace a master: its manifests or files differ/)
  expect(await run(['get', 'machines', '--name=farm'])).toContain('Repair of host-d: this spare cannot')
})

test('so do the web UI, and the metric that the alert reads', async () => {
  const folder = await bed.newFolder()
  await run(['export', 'monitoring', 'farm', '--folder', folder, '--force'])
  const [cert, key] = ['crt', 'key'].map((kind) => readFileSync(join(folder, `client.${kind}`), 'utf8'))
  const agent = { ...admin, cert, key, server: `https://${(await leaderFirst(masters))[0].address}:10270` }
  const { promise: serving, resolve } = Promise.withResolvers<[string, () => void]>()
  const ui = start(['ui', 'farm'], (line, kill) => line.startsWith('http') && resolve([line.trim(), kill]))
  const [url, kill] = await serving
  onTestFinished(() => Promise.all([kill(), ui]))

  const page = await open(url)
  const { body } = await call({ ...agent, servername: 'kubernetes' }, 'GET', '/metrics/holdfast')

  await page.locator('.workers li', { hasText: 'host-d' }).getByText('this spare cannot replace').waitFor()
  await expectUsable(page, 'spare')
  expect(body).toMatch(new RegExp(`^holdfast_agent_waiting{.*part="${repairPart('host-d')}".*} 1$`, 'm'))
})

test('an update prepares that spare again', async () => {
  expect((await plan()).steps.map(({ action }) => action)).toEqual(['prepare-spares'])
  await run(['update', 'cluster', 'farm', '--yes'])

  await validated(/Self-healing is ready +yes +spare: host-d/)
})

test('the spare replaces the failed leader, and no update undoes that', async () => {
  const [dead, ...others] = await leaderFirst(masters)
  const writer = await startWriter(through(others[0]), 10_000)
  const beganMs = performance.now()

  await killMachine(bed.home, dead.machine)
  masters = [...others, spare]
  await untilMasters(through(others[0]), masters)

  const writes = await writer.stop()
  console.log(
    `full recovery after ${Math.round(performance.now() - beganMs)} ms`,
    writes.failures,
    `${writes.sent} writes`,
  )
  spare = dead
  expect(writes.lost).toEqual([])
  await run(['replace', '-f', file])
  expect(await plan()).toMatchObject({ steps: [] })
  expect((await start(['update', 'cluster', 'farm', '--yes'])).said).toContain(
    `host-d has replaced ${dead.name}`,
  )
  await untilMasters(through(others[0]), masters, 0)
  console.log(await run(['get', 'machines', '--name=farm']), await run(['events', '--name=farm']))
})

test('the master that returns becomes the spare, and keeps its old data', async () => {
  await restartHost(bed.home, spare)

  await validated(new RegExp(`Self-healing is ready +yes +spare: ${spare.name}`))
  await eventually('it stands by', 90_000, async () =>
    expect(await sh(spare, 'ls /etc/kubernetes/manifests; pgrep -x etcd || :')).toBe(''),
  )

  await sh(spare, 'test -e /var/lib/holdfast/etcd-2*/member/wal && test -e /etc/kubernetes/pki/ca.key')
  await untilMasters(through(spare), masters)
  await run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])
  expect(await plan()).toMatchObject({ steps: [] })
})

test('a member that lost its data rejoins, and the spare stays one', async () => {
  const [leader, emptied] = await leaderFirst(masters)
  const before = await votersOf(leader)
  const writer = await startWriter(through(leader), 10_000)

  await sh(emptied, 'rm -r /var/lib/etcd/member; pkill -KILL -x etcd')
  await eventually('it has a new member', 180_000, async () =>
    expect([undefined, before[emptied.name]]).not.toContain((await votersOf(leader))[emptied.name]),
  )

  await untilMasters(through(leader), masters)
  expect((await writer.stop()).lost).toEqual([])
  await run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])
})

test('agents stay small', async () => {
  const sizesKb = await Promise.all(bed.hosts.map(agentKb))

  console.log(`the agents use ${sizesKb.join(', ')} kB`)
  expect(Math.max(...sizesKb)).toBeLessThan(90_000)
})

test('kubeadm upgrades the cluster after a failover, and the spare follows', async () => {
  const versions = async () =>
    new Set((await nodes(through(spare))).map(({ status }) => status.nodeInfo.kubeletVersion))
  await makeOlder([...masters, spare])
  await untilMasters(through(spare), masters)
  // The agents restart the masters' kubelets while their apiservers are away, which makes those new again.
  await eventually('a node is older', 60_000, async () =>
    expect(await versions()).toContain(`v${olderVersion}`),
  )

  await run(['upgrade', 'cluster', 'farm', '--yes'])

  expect(await versions()).toEqual(new Set([`v${kubernetes.defaultVersion}`]))
  await untilMasters(through(spare), masters)
  expect(await plan()).toMatchObject({ steps: [] })
})

test('convert gives the roles back, and a spare that leaves loses the keys', async () => {
  await run(['host', 'convert', 'farm', '--masters=host-a,host-b,host-c', '--yes'])
  await untilMasters(through(host('d')), [...'abc'].map(host))
  await validated(/Self-healing is ready +yes +spare: host-d/)

  await run(['host', 'convert', 'farm', '--spares=none', '--yes'])

  expect(await sh(host('d'), 'find /etc/kubernetes -name "*.key" -o -name holdfast-spare')).toBe('')
  await validated(/Self-healing is ready +yes +no spare/)
  expect(await plan()).toMatchObject({ steps: [] })
})
