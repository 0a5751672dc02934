import { execa } from 'execa'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { throughout } from '../../e2e/support/wait.ts'
import { startControlPlane } from '../snapshots/support.ts'
import { expectNoneReissued, issued, issuingEvents } from './certificates.ts'
import { certManagerBinary, certManagerCrds, shopFile } from './software.ts'

let live: Awaited<ReturnType<typeof startControlPlane>>
let binary: string

beforeAll(async () => {
  binary = await certManagerBinary()
  live = await startControlPlane()
  await live.kubectl(`create -f ${await certManagerCrds()}`)
  await live.kubectl('wait crds --all --for=condition=Established')
})
afterAll(() => live?.stop())

test('Certificates that own their Secrets are restored under a running cert-manager, which issues none again', async () => {
  const { kubectl } = live
  const operator = execa(binary, { env: { ...live.env, OWN_SECRETS: '1' }, reject: false, stdio: 'ignore' })
  onTestFinished(() => void operator.kill())
  await kubectl(`apply -f ${shopFile}`)
  const before = await issued(kubectl)
  expect(await issuingEvents(kubectl)).not.toBe('')
  const file = await live.save('shop.db')
  await kubectl('delete namespace shop')

  const ran = await live.backup(
    ...`restore ${file} -n shop --encryption-config ${live.encryption} --wait 0s --yes`.split(' '),
  )

  expect(ran.code, ran.err + ran.out).toBe(0)
  await throughout(5_000, () => expectNoneReissued(kubectl, before))
  expect(await kubectl('get -n shop secret/tls -o jsonpath={.metadata.ownerReferences[*].uid}')).toBe(
    await kubectl('get -n shop certificate/tls -o jsonpath={.metadata.uid}'),
  )
})
