import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sha256OfFile } from '../../../src/base/exec/local.ts'
import { notFound, serveSocket } from '../../../src/clouds/local/api/server.ts'
import { localInstanceProvider } from '../../../src/clouds/local/instance-provider.ts'
import { scratch } from '../../assets/scratch.ts'
import { sampleBackup } from '../../state/backups/sample.ts'

test('a daemon that takes no stream gets the snapshot in parts, with the checksum of the whole file', async () => {
  const folder = await scratch()
  const [file, content] = [join(folder, 'snapshot'), randomBytes(2.5 * 2 ** 20)]
  await writeFile(file, content)
  const received = Buffer.alloc(content.length)
  let added: unknown
  const daemon = await serveSocket(folder, 'cloud.sock', async (request) => {
    const { parts, body } = request
    if (parts[1] === 'parts') received.write(body.base64, body.offset, 'base64')
    else if (parts.length === 1) added = body
    else throw notFound(request)
  })
  onTestFinished(daemon.close)
  const { backups } = localInstanceProvider({ socketPath: join(folder, 'cloud.sock') })
  const backup = sampleBackup(new Date('2026-12-17T19:00:00Z'), { sizeBytes: content.length })

  await backups.send(file, true)
  const kept = await backups.add(backup, file)

  expect(received.equals(content)).toBe(true)
  expect(added).toMatchObject({ id: backup.id, sha256: await sha256OfFile(file) })
  expect(kept).toEqual(added)
})
