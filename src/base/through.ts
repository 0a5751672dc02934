import type { Transform } from 'node:stream'

type Parts = AsyncIterable<Buffer>

const partBytes = 2 ** 20

/**
 * Joins small parts in one reused buffer. A socket delivers 16 to 64 kB at a time, and handing each of those to
 * another thread costs more than compressing or writing it.
 */
export async function* inLargeParts(parts: Parts): Parts {
  const joined = Buffer.allocUnsafe(partBytes)
  let length = 0
  for await (const part of parts) {
    if (length > 0 && length + part.length > partBytes) {
      yield joined.subarray(0, length)
      length = 0
    }
    if (length === 0 && part.length >= partBytes / 2) yield part
    else length += part.copy(joined, length)
  }
  if (length > 0) yield joined.subarray(0, length)
}

/**
 * Unlike `pipeline`, this finishes with each part before it reads the next, so the source may reuse its buffer.
 * @param observe runs while another thread transforms the part
 */
export async function* through(
  transform: Transform,
  parts: Parts,
  observe?: (part: Buffer) => unknown,
): Parts {
  let resume = (): void => {}
  // A stream that is destroyed in the middle of a write may never call back.
  transform.once('close', () => resume())
  async function feed(): Promise<void> {
    for await (const part of inLargeParts(parts)) {
      await new Promise<void>((resolve) => {
        resume = resolve
        transform.write(part, () => resolve())
        observe?.(part)
      })
      if (transform.destroyed) return
    }
    transform.end()
  }
  const feeding = feed().catch((error: Error) => transform.destroy(error))
  try {
    yield* transform
  } finally {
    // The caller may go on to drain the source, which has no effect while `feed` is still reading it.
    await feeding
  }
}
