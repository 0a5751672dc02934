import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { exitCodes } from '../../base/error-codes.ts'
import { InvalidInputError, succeeds, tryCall } from '../../base/errors.ts'
import type { Report } from '../../base/events.ts'
import { homeFolders } from '../../base/system/home.ts'
import type { BucketFlags } from '../../operations/backups/bucket-flags.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import type { CliCommand } from '../command.ts'
import type { Cli, CommonOptions } from '../context.ts'
import { durationMs } from '../options.ts'
import { asText, printResult } from '../print.ts'
import { createRenderer } from '../render.ts'
import { withBucketOptions } from './restore.ts'

interface VerifyFlags extends CommonOptions, BucketFlags {
  key: string
  maxAge?: number
  uuid?: string
}

const examples = `
Does not need the cluster, HOLDFAST_HOME or root. For a bucket, set
HOLDFAST_BACKUPS_ACCESS_KEY_ID and HOLDFAST_BACKUPS_SECRET_ACCESS_KEY, or use
your AWS credentials.
Exits with 3 if the backup is older than --max-age.

Examples:
  holdfast backup verify s3://backups/holdfast --cluster try --key backup.key --max-age 1h
  holdfast backup verify /mnt/backups --cluster try --key backup.key`

export function registerBackupVerify(backup: CliCommand, cli: Cli): void {
  withBucketOptions(
    backup.subcommand(
      'verify <DESTINATION>',
      'Download, decrypt and read the newest off-site backup.',
      examples,
    ),
  )
    .requiredOption('--key <file>', 'your saved copy of the private backup key')
    .option('--max-age <duration>', 'fail if the backup is older than this', durationMs)
    .option('--uuid <uuid>', 'which cluster, if several with this name use the destination')
    .withOutput()
    .run((options: VerifyFlags, destination: string) => verify(cli, options, destination))
}

async function verify(cli: Cli, options: VerifyFlags, destination: string): Promise<void> {
  const cluster = cli.givenName(undefined, options)
  if (cluster === undefined) throw new InvalidInputError('No cluster specified', [], 'Add --cluster.')
  const { verifyNewest } = await import('../../operations/backups/verify.ts')
  const inside = (path: string): string => resolve(cli.io.cwd, path)
  const request = {
    cluster,
    destination: destination.startsWith('s3://') ? destination : inside(destination),
    endpoint: options.endpoint,
    region: options.region,
    ca: options.ca && inside(options.ca),
    keyFile: inside(options.key),
    maxAgeMs: options.maxAge,
    uuid: options.uuid,
  }
  const result = await withoutHome(cli, (scratch, report) => verifyNewest({ ...request, scratch }, report))
  await noteVerifiedKey(cli, request.keyFile)
  const { id, copiedTo, revision, keys } = result.backup
  const age = inUnits(1000 * result.ageSeconds)
  const lines = [
    `Backup ${id} in ${copiedTo} is intact, and ${options.key} decrypts it.`,
    `It was taken ${age} ago, at revision ${revision}, and has ${keys} keys.`,
  ]
  printResult(cli, options, result, asText(lines))
  if (result.ok) return
  cli.io.err(`The newest backup of ${cluster} is ${age} old, which exceeds --max-age.\n`)
  cli.exitCode = exitCodes.notReady
}

/** If this workstation happens to have a home with that key, its `validate` then knows of the copy. */
async function noteVerifiedKey({ io }: Cli, keyFile: string): Promise<void> {
  const [{ noteCopy }, { backupPrivateKey }] = await Promise.all([
    import('../../operations/backups/saved-key.ts'),
    import('../../state/backups/operator-key.ts'),
  ])
  const home = tryCall(() => ({ dir: homeFolders(io.env, io.userHome).home }))
  if (home) await succeeds(backupPrivateKey(home, keyFile).then((key) => noteCopy(home, key, keyFile)))
}

/** The directory holds a decrypted snapshot, so it is also removed after Ctrl-C or SIGTERM. */
async function withoutHome<T>(
  { io }: Cli,
  action: (scratch: string, report: Report) => Promise<T>,
): Promise<T> {
  const scratch = mkdtempSync(join(tmpdir(), 'holdfast-verify-'))
  const renderer = createRenderer(io)
  const cleanUp = (): void => {
    renderer.close()
    rmSync(scratch, { recursive: true, force: true })
  }
  const release = io.onInterrupt(() => {
    cleanUp()
    io.exit(exitCodes.interrupted)
  })
  try {
    return await action(scratch, renderer.report)
  } finally {
    cleanUp()
    release()
  }
}
