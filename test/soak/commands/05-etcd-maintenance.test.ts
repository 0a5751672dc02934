import { beforeAll, expect, test } from 'vitest'
import { type Target, targetOf } from '../../e2e/support/client.ts'
import { nothingLost, votersOf } from '../../e2e/support/expectations.ts'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { etcdctl, follower, inside, leads, machinesOf, masterOf } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

let target: Target

beforeAll(async () => {
  await sharedCluster()
  target = targetOf(clusterName)
})

const megabytes = async (seat: string): Promise<number> => {
  const text = await etcdctl(await masterOf(seat), 'events', 'endpoint status --write-out=fields')
  return Number(/^"DBSize" : (\d+)$/m.exec(text)?.[1]) / 1e6
}

test('defragmenting returns space to the disk while a client writes', async () => {
  const master = await masterOf('a')
  await inside(master, 'head -c 1000000 /dev/urandom | base64 -w0 | head -c 1000000 >/tmp/value')
  for (let each = 0; each < 10; each += 1) await etcdctl(master, 'events', 'put /test/space </tmp/value')
  const deleted = await etcdctl(master, 'events', 'del /test/space --write-out=json')
  await etcdctl(master, 'events', `compact --physical ${/"revision":(\d+)/.exec(deleted)?.[1]}`)
  const before = await Promise.all(['a', 'b', 'c'].map(megabytes))
  const writer = await startWriter(target)

  const done = await askJson<{ etcd: string; machine: string }[]>(['etcd', 'defrag', clusterName])

  nothingLost(await writer.stop(), 5)
  expect(done.map(({ etcd, machine }) => `${etcd} ${machine}`).sort()).toEqual(
    (await machinesOf('master')).flatMap(({ id }) => [`events ${id}`, `main ${id}`]).sort(),
  )
  for (const [index, seat] of ['a', 'b', 'c'].entries())
    expect(await megabytes(seat)).toBeLessThan((before[index] ?? 0) - 8)
})

test('a master in another seat leads when asked to', async () => {
  const seats = ['a', 'b', 'c']
  const leading = await Promise.all(seats.map(async (seat) => leads(await masterOf(seat), 'main')))
  const next = seats[(leading.indexOf(true) + 1) % 3] ?? ''

  await mustRun(['etcd', 'move-leader', next, '--name', clusterName])

  for (const etcd of ['main', 'events'] as const) expect(await leads(await masterOf(next), etcd)).toBe(true)
  const refused = await holdfast(['etcd', 'move-leader', 'x', '--name', clusterName])
  expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('Valid masters: a, b, c.') })
})

test('a disk of etcd is full: `validate` names it, writes go on, and its member stays', async () => {
  const voters = await votersOf('main')
  const master = await follower()
  const disk = '/var/lib/holdfast/volumes/main'
  const writer = await startWriter(target)

  // The member has to start again with too little space for another file of its log.
  await inside(
    master,
    `free=$(df --output=avail --block-size=1M ${disk} | tail -1)
    fallocate -l $((free - 5))M ${disk}/filler && pkill -9 -f '^etcd .*:2379'`,
  )
  try {
    await eventually('validate names the disk', 60_000, async () => {
      const { out } = await holdfast(['validate', 'cluster', clusterName, '--quick'])
      // df rounds up, and the member goes on writing.
      expect(out).toMatch(new RegExp(`etcd main: ${master.id} has only [0-5] MiB left on its disk`))
    })
    const acknowledged = writer.acknowledged()
    await eventually('writes go on', 10_000, async () =>
      expect(writer.acknowledged()).toBeGreaterThan(acknowledged + 50),
    )
  } finally {
    await inside(master, `rm ${disk}/filler`)
  }

  await mustBeWell()
  expect(await votersOf('main')).toEqual(voters)
  nothingLost(await writer.stop(), 100)
})
