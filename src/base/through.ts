import type { Transform } from 'node:stream'

type Parts = AsyncIterable<Buffer>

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
    for await (const part of parts) {
      await new Promise<void>((resolve) => {
        resume = resolve
        transform.write(part, () => resolve())
        observe?.(part)
      })
      if (transform.destroyed) return
    }
    transform.end()
  }
  feed().catch((error: Error) => transform.destroy(error))
  yield* transform
}
