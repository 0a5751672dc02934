import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { localHost } from '../../../src/base/exec/local.ts'
import { download } from '../../../src/base/exec/remote-files.ts'
import { readAfterStart } from '../../../src/base/exec/ssh-command.ts'
import { within } from '../../../src/base/time-limit.ts'
import { scratch } from '../../assets/scratch.ts'

async function fileOf(bytes: number) {
  const folder = await scratch()
  const [content, there, here] = [randomBytes(bytes), join(folder, 'there'), join(folder, 'here')]
  await writeFile(there, content)
  return { content, there, here }
}

test.each([
  [0, true],
  [0, false],
  [2 ** 21 + 7, true],
  [70_000_001, false],
])('%i bytes arrive whole, with two commands (compressed: %s)', async (bytes, compresses) => {
  const { content, there, here } = await fileOf(bytes)
  const host = localHost()
  const run = vi.spyOn(host, 'run')

  await download(host, there, here, { compresses })

  expect((await readFile(here)).equals(content)).toBe(true)
  expect(run).toHaveBeenCalledTimes(2)
})

test.each([true, false])(
  'what cannot be read is not taken for an empty file (compressed: %s)',
  async (compresses) => {
    const { here } = await fileOf(0)

    await expect(download(localHost(), `${here}.missing`, here, { compresses })).rejects.toThrow(
      'No such file',
    )
    await expect(download(localHost(), join(here, '..'), here, { compresses })).rejects.toThrow(
      /is a directory/i,
    )
  },
)

test('a full disk on the workstation is named', async () => {
  const { there } = await fileOf(2 ** 23)

  await expect(download(localHost(), there, '/dev/full')).rejects.toThrow('no space left')
})

/** Sends four parts of a 100 MiB file, and is killed after its timeout, like a real command. */
function slowHost(pauseMs: number, partBytes: number) {
  const part = Buffer.alloc(partBytes)
  async function* parts() {
    for (let count = 0; count < 4; count++)
      yield new Promise((send) => pauseMs < Infinity && setTimeout(send, pauseMs, part))
  }
  return {
    async run(_, { readOutput, timeoutMs } = {}) {
      if (readOutput) await within(timeoutMs, readOutput(parts()), () => new Error('timed out'))
      return { stdout: String(100 * 2 ** 20) }
    },
  }
}

test.each([
  ['finishes over a slow link', 4, 25 * 2 ** 20, 'done'],
  ['goes on while small parts arrive', 4, 32_768, 'done'],
  ['ends once nothing arrives', Infinity, 1, 'no data'],
])('a download %s', async (_, pauseMinutes, partBytes, outcome) => {
  const { here } = await fileOf(0)
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  let ended: string | undefined
  download(slowHost(pauseMinutes * 60_000, partBytes), 'there', here, { compresses: false }).then(
    () => (ended = 'done'),
    ({ message }) => (ended = message),
  )

  // Time stands still while a part is written, when only the command's timeout is set.
  while (!ended) await (vi.getTimerCount() > 1 ? vi.advanceTimersToNextTimerAsync() : setImmediate())

  expect(ended).toContain(outcome)
})

test("a login script's output is no part of the bytes, however they are split", async () => {
  const sent = Buffer.concat([Buffer.from('Welcome\nid\n'), Buffer.from([255, 0]), Buffer.from('id\n')])
  for (let at = 0; at <= sent.length; at++) {
    const seen: Buffer[] = []
    const chunks = Readable.from([sent.subarray(0, at), sent.subarray(at)])

    await readAfterStart(
      'id',
      chunks,
      (text) => seen.push(Buffer.from(text)),
      async (bytes) => void seen.push(await buffer(bytes)),
    )

    expect(seen).toEqual([sent.subarray(0, 11), sent.subarray(11)])
  }
})

test('a reader that begins after the command has exited gets all its output', async () => {
  let read = ''
  async function readOutput(bytes) {
    await new Promise((resolve) => setTimeout(resolve, 300))
    for await (const part of bytes) read += part
  }

  await localHost().run(['echo', 'early'], { readOutput })

  expect(read).toBe('early\n')
})
