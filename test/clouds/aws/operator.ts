import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect } from 'vitest'
import { openAwsCloud } from '../../../src/clouds/aws/cloud.ts'
import { tryReadDeclared } from '../../../src/state/declared.ts'
import { verifyingKeys } from '../../../src/state/pki/cluster-pki.ts'
import { openS3Store } from '../../../src/state/store/s3.ts'
import { type Account, credentialsOf, startAccount } from '../../aws-emulator/account.ts'
import { testOperation } from '../../operations/support.ts'

/** `hello`, in place of Node and the agent. */
export const sha256 = '2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824'

/** The account's user `operator`, with a state store in the bucket `state`. */
export function operatorOf({ region, endpoint }: Account, prefix: string) {
  const { operation, stop, remove } = testOperation()
  const program = { path: join(operation.home.dir, 'program'), sha256 }
  writeFileSync(program.path, 'hello')
  const aws = { region, endpoint, credentials: credentialsOf('operator') }
  const store = openS3Store({ ...aws, bucket: 'state', prefix, timeoutMs: 60_000, retryMs: 60_000 })
  const cloud = openAwsCloud({
    ...aws,
    home: operation.home,
    storeUrl: store.location,
    stop: stop.signal,
    serviceAccountKeys: verifyingKeys(store),
    declared: async (name) => (await tryReadDeclared(store, name))?.declaration,
    programs: {
      agent: async () => program,
      node: () => ({ sha256, path: async () => program.path }),
      archive: async () => program,
    },
  })
  return { cloud, operation: { ...operation, store, cloud: async () => cloud }, remove }
}

export type Operator = ReturnType<typeof operatorOf>

/** Gives a suite an account and its operator. After each test, faults and limits are reset, and no call may have been denied. */
export function beforeAllWithAccount(prepare: (account: Account, operator: Operator) => Promise<void>): void {
  let account: Account
  let operator: Operator
  beforeAll(async () => {
    account = await startAccount()
    await account.prepare('state')
    operator = operatorOf(account, 'clusters')
    await prepare(account, operator)
  })
  afterEach(() => {
    Object.assign(account.front, { fault: undefined, limits: { plan: 'PAID', vcpus: 64 } })
    expect(account.front.denied).toEqual([])
  })
  afterAll(async () => {
    operator?.remove()
    await account?.stop()
  })
}
