import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { hostPackages, missingPackages } from '../../../src/assets/host-packages.ts'
import { resolveHome } from '../../../src/base/system/home.ts'
import { hostFacts } from '../../../src/clouds/local/preflight/preflight.ts'
import { preflightProblems } from '../../../src/clouds/local/preflight/rules.ts'
import { scratch } from '../../assets/scratch.ts'
import { goodHost, usual } from './good-host.ts'

const canTry = process.getuid?.() === 0 && (await missingPackages()).length === 0

test.runIf(canTry)('a cluster’s nftables rules are tried, and a refusal has nft’s reason', async () => {
  const [home, bin] = [resolveHome({ HOLDFAST_HOME: await scratch() }), await scratch()]
  const complaint =
    '/dev/stdin:18:5-14: Error: Could not process rule: No such file or directory\n  masquerade\n  ^^^^'
  await writeFile(join(bin, 'nft'), `#!/bin/sh\ncat >/dev/null\necho '${complaint}' >&2\nexit 1\n`, {
    mode: 0o755,
  })
  expect((await hostFacts(home)).nftables).toEqual({ works: true })
  vi.stubEnv('PATH', `${bin}:${process.env.PATH}`)
  onTestFinished(() => void vi.unstubAllEnvs())

  const { nftables } = await hostFacts(home)

  expect(preflightProblems({ ...goodHost, nftables }, usual)).toMatchObject([
    { severity: 'error', path: 'host.network.nftables', message: expect.stringMatching(/or directory$/) },
  ])
})

test('where mmdebstrap cannot be installed, a bundle is named as the other way', () => {
  const missingTools = hostPackages.filter(({ tool }) => tool === 'mmdebstrap')

  const problems = preflightProblems({ ...goodHost, hasApt: false, missingTools }, usual)

  expect(problems).toMatchObject([{ path: 'host.tools', remedy: expect.stringContaining('--bundle') }])
})
