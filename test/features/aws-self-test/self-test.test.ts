import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { machineNode } from '../../../src/assets/versions.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import type { Io } from '../../../src/cli/io.ts'
import { archiveName } from '../../../src/clouds/aws/artifacts.ts'
import { bucketFiles } from '../../../src/clouds/aws/bucket.ts'
import { reportWriter, type SelfTestReport } from '../../../src/features/aws-self-test/report.ts'
import { bucketObjects } from '../../../src/state/backups/bucket-objects.ts'
import { type Account, credentialsOf, startAccount } from '../../aws-emulator/account.ts'
import { whyNoMoto } from '../../aws-emulator/moto.ts'
import { testCli } from '../../cli/support.ts'

const why = whyNoMoto()
const place = { bucket: 'state', prefix: 'team/.holdfast/backups/self_test' }

/** No machine boots here, so each run ends before it validates. The soak `aws-self-test` has whole runs. */
describe.skipIf(why)(`aws self-test${why ? ` (${why})` : ''}`, () => {
  const cli = testCli()
  let account: Account
  const run = (words: string, io: Partial<Io> = {}) =>
    cli.run(['aws', 'self-test', ...words.split(' ').filter(Boolean)], {
      ...io,
      env: { HOLDFAST_STATE_STORE: 's3://state/team' },
    })
  const reportIn = (file: string) => JSON.parse(readFileSync(join(cli.cwd, file), 'utf8')) as SelfTestReport
  const bucket = () =>
    bucketObjects({
      bucket: 'state',
      prefix: '',
      endpoint: account.moto.endpoint,
      credentials: credentialsOf('admin'),
    })
  const objects = async () => (await bucket().list('')).map(({ name }) => name)
  const others = [
    `${place.prefix}/notes.txt`,
    'team/.holdfast/backups/shop/main.db',
    'team/shop/cluster.yaml',
  ]

  let pressCtrlC = () => {}
  const onInterrupt = (callback: () => void) => {
    pressCtrlC = callback
    return () => {}
  }

  /** Saves building and uploading them. */
  async function addPrograms(): Promise<void> {
    const files = bucketFiles(account.client, account.region, place)
    for (const name of [
      '0'.repeat(64),
      machineNode.sha256.amd64,
      archiveName(kubernetes.defaultVersion, 'amd64'),
    ])
      await files.nameArchive(name, 'f'.repeat(64))
  }

  beforeAll(async () => {
    account = await startAccount()
    await account.prepare('state')
    for (const [variable, value] of Object.entries(account.env)) vi.stubEnv(variable, value)
    for (const name of others) await bucket().create(name, 'of someone else')
  })
  afterEach(() => {
    account.front.fault = undefined
    account.front.limits = { plan: 'PAID', vcpus: 64 }
    expect(account.front.denied).toEqual([])
  })
  afterAll(async () => {
    vi.unstubAllEnvs()
    cli.remove()
    await account?.stop()
  })

  test('it states its cost, and changes nothing without consent or with bad input', async () => {
    writeFileSync(join(cli.cwd, 'taken'), '')
    const before = cli.snapshot()

    const refused = await run('', { confirm: async () => false })
    const others = [
      await run(''),
      await run('--yes --zone eu-west-1a'),
      await run('--yes --file taken'),
      await run('--yes --file taken/report.json'),
      await run(`--yes --state file://${cli.cwd}/store`),
    ]

    expect(refused.err).toMatch(/USD/)
    expect([refused, ...others].map(({ code }) => code)).toEqual(Array(6).fill(2))
    expect(account.front.calls.filter(({ action }) => !/^(GET |Get|Describe)/.test(action))).toEqual([])
    expect(cli.snapshot()).toEqual(before)
  })

  test('after a failure, the report has the cause, and the bucket is as before', async () => {
    await addPrograms()
    account.front.limits.vcpus = 1

    const { code, err } = await run('--file quota.json', { confirm: async () => true })

    const { result, steps } = reportIn('quota.json')
    expect([code, result], err).toEqual([1, 'failed'])
    expect(steps[0]).toMatchObject({ result: 'failed', error: expect.stringContaining('vCPUs') })
    expect(new Set(steps.slice(1).map((step) => step.result))).toEqual(new Set(['skipped']))
    expect(await objects()).toEqual(others.toSorted())
  })

  test('on the Free plan, it uses a type that the plan allows', async () => {
    await addPrograms()
    // The quota is checked together with the plan, and ends the run early.
    account.front.limits = { plan: 'FREE', vcpus: 1 }

    const { err } = await run('--yes --file free.json')

    const { error } = reportIn('free.json').steps[0] ?? {}
    expect(err).toContain('c7i-flex.large')
    expect(error).toContain('vCPUs')
    expect(error).not.toContain('Free plan')
  })

  test('a run that is stopped has not passed', async () => {
    await addPrograms()
    account.front.fault = ({ action }) => void (action === 'GetServiceQuota' && pressCtrlC())

    const { code, err } = await run('--yes --file early.json', { onInterrupt })

    expect([code, reportIn('early.json').result], err).toEqual([130, 'interrupted'])
    expect(await objects()).toEqual(others.toSorted())
  })

  test('after Ctrl-C it deletes, names what AWS kept, and creates nothing more until that is gone', {
    timeout: 300_000,
  }, async () => {
    await addPrograms()
    account.front.fault = ({ action }) => {
      if (action === 'CreateStack') pressCtrlC()
      return action === 'DeleteStack' ? { status: 403, code: 'AccessDenied' } : undefined
    }

    const stopped = await run('--yes --file stopped.json', { onInterrupt })
    const again = await run('--yes --file again.json')

    const { cluster, notDeleted } = reportIn('stopped.json')
    expect([stopped.code, again.code], stopped.err).toEqual([1, 1])
    for (const text of [stopped.err, again.err, JSON.stringify(notDeleted)])
      expect(text).toContain(`stack holdfast-${cluster}`)
    expect(account.front.calls.filter(({ action }) => action === 'CreateStack')).toHaveLength(1)
    expect(existsSync(join(cli.cwd, 'stopped-support.tar.gz'))).toBe(false)

    account.front.fault = undefined
    const cleaned = await run('--clean-up')

    expect(cleaned.code, cleaned.err).toBe(0)
    expect(await account.moto.facts()).toMatchObject({ instances: [], groups: [], balancers: [] })
    expect(await objects()).toEqual(others.toSorted())
  })

  test('a cluster that someone declared in its folder is left alone', async () => {
    const state = `s3://${place.bucket}/${place.prefix}`
    await cli.run(['create', 'cluster', 'mine', '--state', state])
    const before = await objects()

    const { code, err } = await run('--clean-up')

    expect([code, err]).toEqual([2, expect.stringContaining('mine')])
    expect(await objects()).toEqual(before)
  })

  test('the report has neither the operator’s credentials nor what looks like a secret', async () => {
    vi.stubEnv('AWS_SESSION_TOKEN', 'IQoJb3JpZ2luX2VjE1234')
    const warnings = ['it was signed with IQoJb3JpZ2luX2VjE1234', 'join with abcdef.0123456789abcdef']

    await reportWriter(join(cli.cwd, 'secrets.json'))({ warnings } as SelfTestReport)

    expect(reportIn('secrets.json').warnings).toEqual([
      'it was signed with [removed]',
      'join with abcdef.[removed]',
    ])
  })
})
