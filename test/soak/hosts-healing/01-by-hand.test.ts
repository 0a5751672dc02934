import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { kubectl, sh } from '../../e2e/support/administrator.ts'
import { ensure, get } from '../../e2e/support/client.ts'
import { afterMs, healingBed } from '../../e2e/support/healing-bed.ts'
import { hostFaults } from '../../e2e/support/host-faults.ts'
import { leaderFirst, leads, untilNoted, votersOf } from '../../e2e/support/pool.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'
import { expectRefusal, restoreSnapshot, saveSnapshot, untilAlone } from './snapshots.ts'

/** What administrators do to the masters of a cluster that heals, without Holdfast. */
const farm = healingBed()
const { bed, untilWhole, validated } = farm
const { applyTo } = hostFaults(bed)
const configMaps = '/api/v1/namespaces/default/configmaps'
const update = ['update', 'cluster', 'farm', '--yes']

const asInEtcdsGuide = ({ name, address }: TestHost): string[] => [
  `--name=${name}`,
  `--initial-cluster=${name}=https://${address}:2380`,
  `--initial-advertise-peer-urls=https://${address}:2380`,
  '--bump-revision=1000000000',
  '--mark-compacted',
]

test("a typo in a manifest does not end its host's agent", async () => {
  const master = bed.host('b')
  const manifest = '/etc/kubernetes/manifests/kube-apiserver.yaml'
  const agent = () => sh(master, 'systemctl show --property=MainPID holdfast-agent')
  const before = await agent()

  await sh(master, 'cp "$1" /root/good.yaml; echo " - --v=2: [" >>"$1"', manifest)
  await sleep(15_000)

  expect(await agent()).toBe(before)
  await sh(master, 'cp /root/good.yaml "$1"', manifest)
})

test('a snapshot that is tried on the spare stops no master', async () => {
  const { masters, spare } = await untilWhole()
  const before = await votersOf(masters[0])
  const writer = await startWriter(farm.client, 10_000)

  await applyTo(spare, 'restores bumped')
  await untilNoted(masters, 'run different etcd clusters')
  await validated(/run different etcd clusters, so healing is on hold/)

  expect(await bed.run(['events', '--name=farm'])).toContain('run different etcd clusters')
  for (const master of masters) expect(await votersOf(master)).toEqual(before)
  await sh(spare, 'systemctl is-active trial')
  expect((await writer.stop()).lost).toEqual([])
  await applyTo(spare, 'ends-restore')
  await validated(/Self-healing is ready +yes +spare: host-d/)
})

test("a snapshot with the first master's own IDs does not become a second cluster", async () => {
  const { masters, spare } = await untilWhole()
  const [first, second] = masters
  if (await leads(first)) await applyTo(second, 'leads')
  const before = await votersOf(second)
  await saveSnapshot(first)
  await eventually('a write', 30_000, () => ensure(farm.client, configMaps, { metadata: { name: 'later' } }))

  await restoreSnapshot(first, ...asInEtcdsGuide(first))

  await eventually('it has a new member', 180_000, async () =>
    expect([undefined, before[first.name]]).not.toContain((await votersOf(second))[first.name]),
  )
  expect(await untilWhole()).toEqual({ masters, spare })
  for (const _ of bed.hosts) await get(farm.client, `${configMaps}/later`)
})

test('an update does not spread a snapshot that was restored on the first master', async () => {
  const { masters, spare } = await untilWhole()
  const [first, ...others] = masters
  const before = await votersOf(first)

  await restoreSnapshot(first, ...asInEtcdsGuide(first), '--initial-cluster-token=restored')
  await untilAlone(first)

  await expectRefusal(bed)
  await validated(/All masters run the same etcd cluster +NO/i)
  await untilNoted(others, 'run different etcd clusters')
  for (const other of others) expect(await votersOf(other)).toEqual(before)
  // The refusal's remedy. The spare must not be faster.
  await applyTo(spare, 'agent-dies')
  await applyTo(first, 'moves-manifest')
  await eventually('its etcd has ended', 60_000, () => sh(first, '! pgrep -x etcd'))
  await bed.run(update)
  expect(await untilWhole()).toEqual({ masters, spare })
  for (const _ of bed.hosts) await get(farm.client, `${configMaps}/later`)
})

test('the spare stays one between `kubeadm reset` and `kubeadm join`', async () => {
  const { masters, spare } = await untilWhole()
  const [leader, replaced] = await leaderFirst(masters)
  const key = randomBytes(32).toString('hex')
  // Without a default route, kubeadm does not find the host's address.
  const init = {
    apiVersion: 'kubeadm.k8s.io/v1beta4',
    kind: 'InitConfiguration',
    localAPIEndpoint: { advertiseAddress: leader.address },
    certificateKey: key,
  }
  const cluster = await kubectl(
    leader,
    '-n',
    'kube-system',
    'get',
    'cm/kubeadm-config',
    '-ojsonpath={.data.ClusterConfiguration}',
  )
  await leader.host.writeFile('/root/kubeadm.yaml', `${cluster}\n---\n${JSON.stringify(init)}\n`)

  await sh(replaced, 'kubeadm reset --force')
  await untilNoted(masters, 'etcd has 2 of 3 voters, and healing removed none')
  await sleep(afterMs)
  await sh(leader, 'kubeadm init phase upload-certs --upload-certs --config=/root/kubeadm.yaml')
  const join = (
    await sh(leader, 'kubeadm token create --print-join-command --certificate-key="$1"', key)
  ).trim()
  await kubectl(leader, 'delete', 'node', replaced.name)
  await sh(
    replaced,
    `${join} --apiserver-advertise-address=${replaced.address} --ignore-preflight-errors=all`,
  )

  expect(await untilWhole()).toEqual({ masters, spare })
})
