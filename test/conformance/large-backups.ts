import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { BucketOptions } from '../../src/base/aws/bucket.ts'
import { sha256OfFile } from '../../src/base/exec/local.ts'
import { backupsInBucket } from '../../src/state/backups/bucket.ts'
import { bucketObjects } from '../../src/state/backups/bucket-objects.ts'
import { scratch } from '../assets/scratch.ts'
import { sampleBackup } from '../state/backups/sample.ts'

const partBytes = 5 * 2 ** 20

/** What every S3 server must do with a snapshot of several parts. */
export function partsConformance(options: () => BucketOptions, isAws: boolean): void {
  test(`a large snapshot goes in parts, and replaces nothing (${isAws ? 'AWS' : 'another server'})`, async () => {
    const folder = await scratch()
    const store = backupsInBucket(bucketObjects(options(), { isAws, partBytes }), folder)
    const [file, content] = [join(folder, 'large.db'), randomBytes(2 * partBytes + 7)]
    await writeFile(file, content)
    const backup = sampleBackup(new Date(), { sizeBytes: content.length, sha256: await sha256OfFile(file) })

    await expect(store.add({ ...backup, sha256: 'a'.repeat(64) }, file)).rejects.toMatchObject({
      code: 'backup-damaged',
    })
    await store.add(backup, file)

    await store.verify(backup)
    expect((await store.withSnapshot(backup, (copy) => readFile(copy))).equals(content)).toBe(true)
    await expect(store.add(backup, file)).rejects.toMatchObject({ code: 'backup-exists' })
  })
}
