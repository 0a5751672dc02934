import { z } from 'zod'
import { defaultBackupInterval, defaultRetention } from './backups.ts'
import { count, duration, text } from './schema-fields.ts'
import type { Retention } from './types.ts'

const kept = (period: keyof Retention) =>
  count(`How many ${period} backups are kept.`, { minimum: 0, default: defaultRetention[period] }).optional()

export const backupsSchema = z
  .strictObject({
    interval: duration('How often masters back up etcd: from 5m to 24h.', defaultBackupInterval),
    retention: z
      .strictObject({ hourly: kept('hourly'), daily: kept('daily'), weekly: kept('weekly') })
      .optional(),
    destination: text(
      'Gets a copy of each backup: `s3://BUCKET/FOLDER`, or a folder on the local cloud.',
    ).optional(),
    endpoint: text("The bucket's server if it is not AWS, such as `https://s3.example.com`.").optional(),
    region: text("The bucket's region, if its server needs one.", { pattern: '^[\\w-]+$' }).optional(),
  })
  .meta({ description: 'Automatic backups.' })
