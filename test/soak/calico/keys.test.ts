import { describe, expect, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import { keyIdIn } from '../../../src/state/pki/token-keys.ts'
import { targetOf } from '../../e2e/support/client.ts'
import { mustRun } from '../../e2e/support/holdfast.ts'
import { mustKubectl } from '../../e2e/support/kubectl.ts'
import { inside, inventory } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { usesRealImages } from '../../e2e/support/real-images.ts'
import { expectHealthy, localCalico } from './local-cluster.ts'
import { minutes } from './support.ts'

/** The IDs of the keys that signed the CNI plugins' tokens. */
async function signingKeys(): Promise<unknown[]> {
  const read = "sed -n 's/^ *token: //p' /etc/cni/net.d/calico-kubeconfig"
  const tokens = await Promise.all((await inventory()).machines.map((machine) => inside(machine, read)))
  return [...new Set(tokens.map((token) => keyIdIn(token.trim())))]
}

/** Each case builds on the one before. */
describe.runIf(usesRealImages)('Calico from the preset', { timeout: 20 * minutes }, () => {
  const create = localCalico()

  test('connects the pods of a new cluster, and enforces policies', () => create(kubernetes.defaultVersion))

  test('survives a rotation of the service account key', async () => {
    const before = await signingKeys()
    expect(before).toEqual([expect.any(String)])

    await mustRun(['certs', 'rotate-service-account-key', clusterName, '--yes'], 12 * minutes)

    const after = await signingKeys()
    expect(after).toEqual([expect.any(String)])
    expect(after).not.toEqual(before)
    await expectHealthy('new-key')
  })

  test('survives a rotation of the CAs', async () => {
    const before = String(targetOf(clusterName).ca)

    await mustRun(['certs', 'rotate-ca', clusterName, '--yes'], 12 * minutes)

    await mustRun(['export', 'kubeconfig', clusterName])
    expect(String(targetOf(clusterName).ca)).not.toContain(before)
    await expectHealthy('new-ca')
    // Calico's apiserver must trust the new front proxy CA.
    expect(await mustKubectl(['get', 'ippools.v3.projectcalico.org', '--output=name'])).toContain('ippool')
  })
})
