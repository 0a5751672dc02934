import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { HoldfastError } from '../../../../src/base/errors.ts'
import type { Host } from '../../../../src/base/exec/host.ts'
import { refuseRunningMasters } from '../../../../src/control-plane/kubeadm/restore/checks.ts'
import { scratch } from '../../../assets/scratch.ts'
import { isPossible } from '../empty-host.ts'
import { fakeRoot, nodeFiles } from '../fake-root.ts'
import { found, lostCluster } from './lost.ts'

const master = await nodeFiles('master')
const path = '/etc/kubernetes/pki/ca.crt'
const files = [{ path, mode: 0o644, uid: 0, gid: 0, base64: btoa(master[path] ?? '') }]

/** Master a is to be replaced at another address. `run` takes the place of SSH to its old one. */
async function check(run: Host['run']): Promise<void> {
  const lost = lostCluster({ former: { files } })
  await refuseRunningMasters(
    { ...lost, masters: [], survivors: [], moves: [] },
    found(lost, { a: { state: 'fresh', address: '10.0.0.50' } }),
    { home: { dir: await scratch() }, silent: () => run },
  )
}

describe.runIf(isPossible)("at a replaced master's old address", () => {
  test('a master that takes seconds to log in to is found', async () => {
    const slow: Host['run'] = (...call) => sleep(3_500).then(() => fakeRoot(master).run(...call))

    await expect(check(slow)).rejects.toMatchObject({ code: 'cluster-exists' })
  })

  test('a host on which commands fail stops the restore', async () => {
    const failing = () => Promise.reject(new HoldfastError('host-command-failed', 'timed out'))

    await expect(check(failing)).rejects.toThrow(/10\.0\.0\.1.*timed out/)
  })

  test.each(['host-unreachable', 'host-key-changed'] as const)('%s is no master', async (code) => {
    await expect(check(() => Promise.reject(new HoldfastError(code, 'no')))).resolves.toBeUndefined()
  })
})
