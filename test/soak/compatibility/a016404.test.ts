import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { oldReleases } from '../../../scripts/old-release.ts'
import { type Target, targetOf } from '../../e2e/support/client.ts'
import { nothingLost } from '../../e2e/support/expectations.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { machinesOf } from '../../e2e/support/machines.ts'
import { clusterName, smallName } from '../../e2e/support/place.ts'
import { mustBeWell } from '../../e2e/support/state.ts'
import { defined } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'
import {
  agentsOf,
  expectSecret,
  install,
  installMs,
  killOne,
  runOld,
  uninstall,
  upOld,
  writeSecret,
} from './old-cluster.ts'

describe('a cluster that a016404 created', () => {
  /** From the kubeconfig that the old release wrote. */
  let target: Target
  let legacy: (string | undefined)[]

  beforeAll(async () => {
    await mustRun(['assets', 'fetch', '--kubernetes-version', oldReleases.a016404], installMs)
    const release = await install('a016404')
    await upOld(release)
    await uninstall(release)
    target = targetOf(clusterName)
    await writeSecret(target, 'first')
  }, installMs)
  afterAll(() => holdfast(['delete', 'cluster', clusterName, '--yes', '--delete-data']))

  test('has a plan, and is valid with a warning about its backups', async () => {
    expect(await mustRun(['update', 'cluster', clusterName])).toContain('agent')

    const { code, err } = await holdfast(['validate', 'cluster', clusterName, '--quick', '--wait', '2m'])

    expect(code).toBe(0)
    expect(err).toContain('no backups')
    legacy = await agentsOf('master')
  })

  test('replaces killed machines with ones of its own kind, and loses no write', async () => {
    const writer = await startWriter(target)

    await killOne('master')
    await killOne('node')

    nothingLost(await writer.stop(), 20)
    expect(await agentsOf('master')).toEqual(legacy)
    expect(await agentsOf('node')).toEqual(legacy)
  })

  test('refuses what its agents cannot do', async () => {
    const { id } = defined((await machinesOf('master'))[0], 'master')
    const commands = [
      ['backup', 'create', clusterName],
      ['recover', clusterName],
      ['certs', 'rotate-ca', clusterName, '--yes'],
      ['component', 'stop', 'kube-scheduler', '--on', id],
    ]

    for (const words of commands) {
      const { code, err } = await holdfast(words)

      expect({ words, code, err }).toEqual({ words, code: 1, err: expect.stringContaining('is too old') })
    }
  })

  test('after an update, a worker with today’s agent joins the legacy masters', async () => {
    await mustRun(['update', 'cluster', clusterName, '--yes'])

    await killOne('node')

    expect(await agentsOf('node')).not.toEqual(legacy)
    expect(await agentsOf('master')).toEqual(legacy)
  })

  test('gets today’s agent, add-ons and backups by a rolling update, and loses no write', async () => {
    const writer = await startWriter(target)

    await mustRun(['rolling-update', 'cluster', clusterName, '--yes'], 590_000)

    nothingLost(await writer.stop(), 100)
    expect(await agentsOf('master')).toEqual(await agentsOf('node'))
    await mustBeWell()
    await mustRun(['backup', 'create', clusterName])
    await expectSecret(target, 'first')
  })
})

test('a cluster of a016404 comes back from its volumes with today’s agent', {
  timeout: installMs,
}, async () => {
  const release = await install('a016404')
  await runOld(
    release,
    'up',
    smallName,
    '--masters',
    '1',
    '--workers',
    '0',
    '--zones',
    'a',
    '--egress',
    'none',
  )
  await writeSecret(targetOf(smallName), 'first')

  await mustRun(['delete', 'cluster', smallName, '--keep-volumes', '--yes'])
  await mustRun(['update', 'cluster', smallName, '--yes'])

  await mustBeWell(smallName)
  await mustRun(['export', 'kubeconfig', smallName])
  await expectSecret(targetOf(smallName), 'first')
  await mustRun(['backup', 'create', smallName])
  await mustRun(['delete', 'cluster', smallName, '--yes'])
})
