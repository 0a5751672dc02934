import { open } from 'node:fs/promises'
import { gunzipSync } from 'node:zlib'
import type { Host } from './host.ts'

const partTimeoutMs = 5 * 60_000
const readPart = 'dd if="$1" bs=1M skip="$2" count="$3" 2>/dev/null | gzip -1 | base64 -w0'

/**
 * Copies a machine's file to this computer, compressed on the way.
 * @param partMib small enough for one string, even if nothing can be compressed
 * @param isEnd ends the copy after a part, for files with space for more
 */
export async function download(
  host: Host,
  remotePath: string,
  localPath: string,
  { partMib = 32, isEnd = () => false }: { partMib?: number; isEnd?: (part: Buffer) => boolean } = {},
): Promise<void> {
  const file = await open(localPath, 'w', 0o600)
  try {
    for (let at = 0; ; at += partMib) {
      const words = [remotePath, String(at), String(partMib)]
      const { stdout } = await host.run(['sh', '-c', readPart, 'sh', ...words], { timeoutMs: partTimeoutMs })
      const part = gunzipSync(Buffer.from(stdout, 'base64'))
      await file.writeFile(part)
      if (part.length < partMib * 2 ** 20 || isEnd(part)) break
    }
    await file.sync()
  } finally {
    await file.close()
  }
}
