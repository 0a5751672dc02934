import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { atEachBoot, sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { ensure, get, type Target, targetIn } from '../../e2e/support/client.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { leaderFirst, untilMasters, untilNoted, votersOf } from '../../e2e/support/pool.ts'
import { restartHost, type TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

/** Three masters and a spare, with etcd on a mount and with declared settings. The worker host-e runs nginx. */
const bed = hostBed('abcde')
const { start, run, host } = bed
const [afterMs, bootMs] = [30_000, 75_000]
const configMaps = '/api/v1/namespaces/default/configmaps'
let client: Target
let masters: TestHost[]
let spare: TestHost
let writer: Awaited<ReturnType<typeof startWriter>> | undefined

const update = ['update', 'cluster', 'farm']
const plan = async () => JSON.parse(await run([...update, '--output=json']))

const untilSpare = () =>
  eventually(`${spare.name} stands by`, 180_000, async () => {
    const report = `etcdctl get /holdfast/healing/hosts/${spare.name} --print-value-only`
    const { isStandingBy, unfit } = JSON.parse(await withEtcdctl(masters[0], report))
    expect({ isStandingBy, unfit }).toEqual({ isStandingBy: true })
  })

async function untilSwapped(former: TestHost): Promise<void> {
  masters = [...masters.filter((one) => one !== former), spare]
  spare = former
  await untilMasters(client, masters)
}

/** Saves the ten healthy minutes after which the leader does the same. */
const forgetFailures = () => withEtcdctl(masters[0], 'etcdctl del /holdfast/healing/record')

beforeAll(async () => {
  const mount =
    'mkdir -p -m 700 /srv/etcd /var/lib/etcd; [ -e /root/no-disk ] || mount --bind /srv/etcd /var/lib/etcd'
  for (const letter of 'abcd') await atEachBoot(host(letter), mount)
  const roles = ['master', 'master', 'master', 'spare', 'node']
  const tokens = '/etc/kubernetes/extra/tokens'
  const spec = {
    hosts: bed.hosts.map(({ name, ssh }, at) => ({ name, role: roles[at], ...ssh })),
    addons: { storage: false, metricsServer: false },
    balancer: { kind: 'nginx', host: 'host-e' },
    repair: { after: `${afterMs / 1000}s`, boot: `${bootMs / 1000}s` },
    apiServer: { extraArgs: { 'token-auth-file': tokens } },
    files: [{ path: tokens, content: { fromEnv: 'TOKENS' }, roles: ['master'] }],
  }
  bed.env = { TOKENS: 'open-sesame,client,1,system:masters\n' }
  const file = await bed.declare(spec)
  await run(['create', '-f', file, '--accept-new-host-keys'])
  await run([...update, '--yes'])
  const { ca } = targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf'))
  // Only an apiserver with the declared settings knows this token.
  client = { ca, token: 'open-sesame', server: `https://${host('e').address}:6443` }
  masters = [...'abc'].map(host)
  spare = host('d')
  await untilSpare()
  writer = await startWriter(client, 10_000)
})

afterAll(() => writer?.stop({ keep: true }))

test('a plan that reads references has nothing to do', async () => {
  expect(await plan()).toMatchObject({ steps: [] })
})

test('a master that keeps hanging is replaced, and the spare has the declared settings', async () => {
  const [, flapping] = await leaderFirst(masters)
  const flap = 'for _ in $(seq 15); do pkill -STOP -x etcd; sleep 14; pkill -CONT -x etcd; sleep 4; done'
  await sh(
    flapping,
    'systemd-run --unit=flap --property=ExecStopPost="-pkill -CONT -x etcd" sh -c "$1"',
    flap,
  )

  await untilSwapped(flapping)

  await sh(flapping, 'systemctl stop flap')
  const own = 'kubectl --server=https://127.0.0.1:6443 --insecure-skip-tls-verify --token=open-sesame'
  await sh(host('d'), `${own} get nodes`)
  await untilSpare()
  await forgetFailures()
})

test('a master whose disk is missing stays while kubeadm runs, and while no spare is ready', async () => {
  const [leader, other, diskless] = await leaderFirst(masters)
  const before = await votersOf(leader)
  // It waits for its input.
  await sh(
    other,
    'systemd-run --unit=kubeadm sh -c "sleep 600 | kubeadm config validate --config=/dev/stdin"',
  )
  await sh(diskless, 'touch /root/no-disk; sync')
  await restartHost(bed.home, diskless)

  await untilNoted(masters, `it is left alone: kubeadm is running on ${other.name}`)
  await sh(spare, 'systemctl stop holdfast-agent')
  await sleep(afterMs)
  await sh(other, 'systemctl stop kubeadm')
  await untilNoted(masters, 'it is left alone: no spare is ready')
  await sleep(afterMs + 5_000)

  expect(await votersOf(leader)).toEqual(before)
  masters = [leader, other, diskless]
})

test('a spare replaces it, and nothing joins on the disk beneath the mount', async () => {
  const diskless = masters[2]

  await sh(spare, 'systemctl start holdfast-agent')
  await untilSwapped(diskless)

  await untilNoted(masters, '/var/lib/etcd is not mounted')
  expect(await sh(diskless, 'pgrep -x etcd || find /var/lib/etcd -name "*.wal"')).toBe('')
  await sh(diskless, 'test -d /srv/etcd/member/wal; rm /root/no-disk; sync')
  await restartHost(bed.home, diskless)
  await untilSpare()
  await forgetFailures()
})

test('a learner that stalls and dies is removed, and the former master takes the vacancy', async () => {
  const [leader, dead] = await leaderFirst(masters)
  const members = () => withEtcdctl(leader, 'etcdctl member list')
  // No test of a spare finds this.
  const key = '/etc/kubernetes/pki/etcd/peer.key'
  await sh(spare, 'mv "$1" /root/peer.key; sync', key)

  await killMachine(bed.home, dead.machine)
  await eventually('it is a learner', 120_000, async () => expect(await members()).toContain(spare.address))
  await sleep(15_000)
  expect(Object.keys(await votersOf(leader))).toHaveLength(2)
  await sh(spare, 'pkill -STOP -x kubelet; mv /root/peer.key "$1"; sync', key)
  await killMachine(bed.home, spare.machine)
  await restartHost(bed.home, dead)

  await untilMasters(client, masters)
  await restartHost(bed.home, spare)
  await untilSpare()
})

test('a member whose database is corrupt rejoins', async () => {
  await forgetFailures()
  const [leader, damaged] = await leaderFirst(masters)
  const before = await votersOf(leader)

  await sh(
    damaged,
    'pkill -STOP -x etcd; dd if=/dev/urandom of=/var/lib/etcd/member/snap/db bs=1M count=1 conv=notrunc; pkill -KILL -x etcd',
  )

  await eventually('it has a new member', 180_000, async () =>
    expect([undefined, before[damaged.name]]).not.toContain((await votersOf(leader))[damaged.name]),
  )
  await untilMasters(client, masters)
})

test('an update repairs a member that lost its data while the agents cannot', async () => {
  const [leader, emptied] = await leaderFirst(masters)
  const before = await votersOf(leader)
  await sh(leader, 'systemctl stop holdfast-agent')

  await sh(emptied, 'rm -r /var/lib/etcd/member; pkill -KILL -x etcd')
  await run([...update, '--yes'])

  await untilMasters(client, masters)
  expect((await votersOf(leader))[emptied.name]).not.toBe(before[emptied.name])
})

test('after a power cut, a master that starts late keeps its place, and no write is lost', async () => {
  const [late, ...others] = masters
  const before = await votersOf(late)

  await Promise.all(bed.hosts.map(({ machine }) => killMachine(bed.home, machine)))
  const beganMs = performance.now()
  await Promise.all(bed.hosts.filter((one) => one !== late).map((one) => restartHost(bed.home, one)))
  await untilNoted(masters, 'so other hosts may still be booting')
  await sleep(beganMs + bootMs - 10_000 - performance.now())
  await restartHost(bed.home, late)

  await untilMasters(client, masters)
  expect(await votersOf(others[0])).toEqual(before)
  expect((await writer?.stop())?.lost).toEqual([])
})

test('two masters that a recovery left out return with a quorum of their own, and give it up', async () => {
  const [kept, ...gone] = masters
  for (const { machine } of gone) await killMachine(bed.home, machine)
  expect(await start(['recover', 'farm', '--yes'])).toMatchObject({ code: 4 })
  await run(['recover', 'farm', `--gone=${gone.map(({ name }) => name)}`, '--yes'])
  await eventually('a write', 60_000, () => ensure(client, configMaps, { metadata: { name: 'later' } }))

  await Promise.all(gone.map((one) => restartHost(bed.home, one)))

  // The agent's event is no sign, because it is left out if the host had the same one minutes ago.
  const remains = 'ls /etc/kubernetes/manifests /var/lib/etcd; ps -e -o comm'
  for (const one of gone)
    await eventually(`${one.name} has ended its control plane`, 180_000, async () =>
      expect(await sh(one, remains)).not.toMatch(/^(etcd|kube-apiserver|member$)/m),
    )
  await run([...update, '--yes'])
  const voters = await votersOf(kept)
  masters = bed.hosts.filter(({ name }) => name in voters)
  expect(masters).toHaveLength(3)
  await untilMasters(client, masters)
  for (let count = 0; count < 10; count += 1) await get(client, `${configMaps}/later`)
  await run(['validate', 'cluster', 'farm', '--wait=2m'])
  expect(await plan()).toMatchObject({ steps: [] })
})
