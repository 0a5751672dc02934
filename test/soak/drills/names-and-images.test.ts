import { beforeAll, expect, test } from 'vitest'
import { targetOf } from '../../e2e/support/client.ts'
import { nothingLost, votersOf } from '../../e2e/support/expectations.ts'
import { mustRun } from '../../e2e/support/holdfast.ts'
import { cloud, etcdctl, etcdIds, follower, inside, machinesOf, members } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually, throughout } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

beforeAll(() => sharedCluster())

/** Answers every question for an IPv4 address with 127.0.0.99. */
const liar = `
const socket = require('dgram').createSocket('udp4').bind(53, '127.0.0.53')
socket.on('message', (asked, { port, address }) => {
  const end = asked.indexOf(0, 12) + 5
  const isA = asked.readUInt16BE(end - 4) === 1
  const head = Buffer.from([0x81, 0x80, 0, 1, 0, Number(isA), 0, 0, 0, 0])
  const answer = Buffer.from(isA ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 99] : [])
  socket.send(Buffer.concat([asked.subarray(0, 2), head, asked.subarray(12, end), answer]), port, address)
})`

test('a master is replaced although DNS gives the others a wrong address for every name', async () => {
  await mustBeWell()
  const [victim, voters] = [await follower(), await votersOf('main')]
  const others = (await machinesOf('master')).filter(({ id }) => id !== victim.id)
  for (const one of others) {
    await inside(
      one,
      `echo ${btoa(liar)} | base64 -d >/run/liar.cjs; systemd-run --unit=liar /opt/holdfast/node /run/liar.cjs`,
    )
    await inside(one, 'cp /etc/resolv.conf /run/resolv.before; echo nameserver 127.0.0.53 >/etc/resolv.conf')
    await eventually('it lies', 15_000, async () =>
      expect(await inside(one, 'getent ahostsv4 any.example')).toContain('127.0.0.99'),
    )
    // Both read the file when they start.
    await inside(one, 'systemctl restart holdfast-agent; pkill -KILL -x etcd')
    await mustBeWell()
  }
  const writer = await startWriter(targetOf(clusterName))

  await cloud().power(victim.id, 'kill')

  await eventually('it has a successor', 60_000, async () =>
    expect((await machinesOf('master')).filter(({ id }) => id !== victim.id)).toHaveLength(3),
  )
  await mustBeWell()
  nothingLost(await writer.stop(), 10)
  expect(await votersOf('main')).toEqual(voters)
  for (const one of others) await inside(one, 'cat /run/resolv.before >/etc/resolv.conf; systemctl stop liar')
})

test('a master without etcd’s image adds no member until it is back', async () => {
  await mustBeWell()
  const victim = await follower()
  const [other] = (await machinesOf('master')).filter(({ id }) => id !== victim.id)
  const images = (words: string) => inside(victim, `ctr --namespace k8s.io images ${words}`)
  // The image also has the tags that earlier releases used.
  const [image] = /[\w./]+\/etcd:[\w.-]+/.exec(
    await inside(victim, 'cat /etc/kubernetes/manifests/etcd-main*'),
  )
  await images(`tag ${image} holdfast.dev/aside:1`)
  await images(`remove ${image}`)

  const { member } = await etcdIds(victim, 'main')
  await eventually('etcd lets it go', 30_000, () => etcdctl(other, 'main', `member remove ${member}`))

  await eventually('it says so', 120_000, async () =>
    expect(await mustRun(['get', 'machines', clusterName, '-o', 'json'])).toContain(`${image} is missing`),
  )
  await throughout(5_000, async () => expect(await members(other, 'main')).toHaveLength(2))
  await images(`tag holdfast.dev/aside:1 ${image}`)
  await mustBeWell()
  expect((await votersOf('main')).size).toBe(3)
})
