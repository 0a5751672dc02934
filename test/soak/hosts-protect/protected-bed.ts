import { join } from 'node:path'
import { afterAll, beforeAll } from 'vitest'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { allowOnBridge } from '../../e2e/support/ssh-hosts.ts'
import { accessKey, type S3Server, startMinio } from '../destinations/servers.ts'

export const bucket = 's3://backups/holdfast'

/** Plain hosts, a bucket on their bridge, and an operator who has its access key. */
export function bedWithBucket(letters: string) {
  const bed = Object.assign(hostBed(letters), {
    server: undefined as unknown as S3Server,
    /** Outside HOLDFAST_HOME. */
    keyFile: '',
    /** The command that protects the cluster on `host-a` as `shop`, without `--yes`. Later flags win. */
    protection: (...flags: string[]): string[] => [
      ...bed.adoption().with(1, 'protect'),
      ...[`--backups=${bucket}`, `--endpoint=${bed.server.endpoint}`, `--key=${bed.keyFile}`, ...flags],
    ],
  })
  beforeAll(async () => {
    bed.server = await startMinio(bed.address(1))
    await allowOnBridge(bed.home, Number(new URL(bed.server.endpoint).port))
    bed.keyFile = join(await bed.newFolder(), 'backup.key')
    bed.env = {
      AWS_EC2_METADATA_DISABLED: 'true',
      AWS_ENDPOINT_URL: 'http://127.0.0.1:9',
      HOLDFAST_BACKUPS_ACCESS_KEY_ID: accessKey.accessKeyId,
      HOLDFAST_BACKUPS_SECRET_ACCESS_KEY: accessKey.secretAccessKey,
    }
  })
  afterAll(() => bed.server?.stop())
  return bed
}
