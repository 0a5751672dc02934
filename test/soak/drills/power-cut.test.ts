import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import { execa } from 'execa'
import { beforeAll, expect, test } from 'vitest'
import { targetOf } from '../../e2e/support/client.ts'
import { nothingLost, votersOf } from '../../e2e/support/expectations.ts'
import { cloud, inside, machinesOf, pidOf } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

const volume = '/var/lib/holdfast/volumes/main'
const loopDevices = 7

/**
 * A killed machine's writes stay in the host's page cache. This drops them, as a power cut would: EXT4_IOC_SHUTDOWN with
 * EXT4_GOING_FLAGS_NOLOGFLUSH. Just before, it writes a file without a sync, to show that something is lost.
 */
const cutPower = `
import fcntl, os, struct, sys
for folder in sys.argv[1:]:
    with open(folder + '/not-synced', 'w') as file:
        file.write('lost')
    fcntl.ioctl(os.open(folder, os.O_RDONLY), 0x8004587D, struct.pack('I', 2))
`

beforeAll(() => sharedCluster())

test('all masters lose what they have not synced at once, and no acknowledged write is lost', async () => {
  await mustBeWell()
  const [masters, voters] = [await machinesOf('master'), await votersOf('main')]
  const folders = await Promise.all(masters.map(async (one) => `/proc/${await pidOf(one)}/root${volume}`))
  // Any other file system would be the host's own.
  for (const folder of folders) {
    expect(statSync(folder).dev).not.toBe(statSync(dirname(folder)).dev)
    expect((statSync(folder).dev >> 8) & 0xfff).toBe(loopDevices)
  }
  const writer = await startWriter(targetOf(clusterName))
  await eventually('it writes', 30_000, async () => expect(writer.acknowledged()).toBeGreaterThan(100))

  await execa('python3', ['-c', cutPower, ...folders])
  await Promise.all(masters.map(({ id }) => cloud().power(id, 'kill')))

  const writes = await writer.stop({ keep: true })
  await eventually('the API is back', 240_000, writes.missing)
  await mustBeWell()
  nothingLost(await writes.stop(), 100)
  expect(await votersOf('main')).toEqual(voters)
  const left = await Promise.all(
    (await machinesOf('master')).map((one) => inside(one, `cat ${volume}/not-synced || :`)),
  )
  expect(left).toContain('')
})
