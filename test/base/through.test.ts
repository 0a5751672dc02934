import { randomBytes } from 'node:crypto'
import { PassThrough } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { finished } from 'node:stream/promises'
import { setTimeout } from 'node:timers/promises'
import { createZstdCompress, zstdDecompressSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { through } from '../../src/base/through.ts'

test('a source may reuse its buffer, for small and large parts', async () => {
  const parts = [10, 2 ** 20, 70_000, 2 ** 19, 1].map((size) => randomBytes(size))
  async function* source() {
    const reused = Buffer.alloc(2 ** 20)
    for (const part of parts) yield reused.subarray(0, part.copy(reused))
  }

  const packed = await buffer(through(createZstdCompress(), source()))

  expect(zstdDecompressSync(packed).equals(Buffer.concat(parts))).toBe(true)
})

test('a reader that fails while the source waits for data can still drain the source', async () => {
  const request = new PassThrough()
  const part = Buffer.alloc(2 ** 20)
  request.write(part)
  const sending = setTimeout(50).then(() => {
    request.write(part, () => request.write(part, () => request.end(part)))
  })
  async function read() {
    for await (const _ of through(new PassThrough(), request.iterator({ destroyOnReturn: false }))) {
      await setTimeout(5)
      throw new Error('the disk is full')
    }
  }

  await expect(read()).rejects.toThrow('the disk is full')

  expect(request.listenerCount('readable')).toBe(0)
  await Promise.all([finished(request.resume()), sending])
})
