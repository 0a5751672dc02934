import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import { userDataFor } from '../../src/core/plan/machine-settings.ts'
import { applyCluster } from '../../src/operations/cluster/apply.ts'
import { createCluster } from '../../src/operations/cluster/create.ts'
import { planCluster } from '../../src/operations/cluster/plan.ts'
import { writeDeclared } from '../../src/operations/cluster/replace.ts'
import { withKnownGoodSettings } from '../../src/operations/settings/known-good.ts'
import { readState } from '../../src/state/backups/state.ts'
import { readDeclared } from '../../src/state/declared.ts'
import { mayUse } from '../../src/state/store/access.ts'
import { scratch } from '../assets/scratch.ts'
import { declared } from '../kube/settings/support.ts'
import { testOperation } from './support.ts'

afterEach(() => vi.unstubAllEnvs())

const registries = [{ name: 'docker.io', username: 'me', password: { fromEnv: 'PULL_PASSWORD' } }]
const forMasters = { path: '/etc/tokens', content: 'only masters', roles: ['master'] }

async function cluster(spec: object) {
  const bed = testOperation()
  // Like the real clouds, it tells which user data a group has.
  bed.cloud.before = (step) =>
    void (step.action === 'set-group' && Object.assign(step.group, { userData: step.userData }))
  await createCluster(bed.operation, declared(spec))
  const stored = async () => JSON.stringify(await bed.operation.store.entries('try/'))
  return {
    ...bed,
    stored,
    plan: () => planCluster(bed.operation, 'try'),
    apply: () => applyCluster(bed.operation, 'try'),
  }
}

test('a secret is needed once, and is in neither the plan nor user data', async () => {
  const { plan, apply, cloud, stored } = await cluster({ registries })
  await expect(apply()).rejects.toMatchObject({
    problems: [{ message: expect.stringContaining('registries[0].password') }],
  })
  expect(cloud.done).toEqual([])
  vi.stubEnv('PULL_PASSWORD', 'hunter2')
  const planned = await plan()
  expect(await stored()).not.toContain('hunter2')

  await apply()
  vi.unstubAllEnvs()

  expect(planned.steps[0].action).toBe('store-settings')
  expect(JSON.stringify([planned, cloud.done])).not.toContain('hunter2')
  expect(await plan()).toMatchObject({ steps: [], problems: [] })
})

test('a new secret changes user data, for every operator, and the former one leaves the store', async () => {
  const { apply, cloud, operation, stored } = await cluster({ registries })
  vi.stubEnv('PULL_PASSWORD', 'former')
  await apply()
  const before = structuredClone(cloud.inventory.groups[1].userData)
  vi.stubEnv('PULL_PASSWORD', 'present')

  await apply()

  const { declaration } = await readDeclared(operation.store, 'try')
  expect(cloud.inventory.groups[1].userData).not.toEqual(before)
  expect(cloud.inventory.groups[1].userData).toEqual(
    userDataFor(declaration, declaration.groups[1], 'a'.repeat(64)),
  )
  expect(await stored()).not.toContain('former')
  expect(JSON.stringify(await readState(operation.store, 'try'))).toContain('present')

  await writeDeclared(operation, await readDeclared(operation.store, 'try'), declared({}))
  await apply()

  expect(await stored()).not.toContain('present')
})

test('the record of a machine that still runs is kept', async () => {
  const { apply, cloud, operation, stored } = await cluster({
    files: [{ path: '/etc/motd', content: 'former' }],
  })
  await apply()
  const { userData } = cloud.inventory.groups[1]
  cloud.inventory.machines = [
    { id: 'nodes-1', group: 'nodes', role: 'node', zone: 'a', state: 'running', userData },
  ]
  await writeDeclared(operation, await readDeclared(operation.store, 'try'), declared({}))

  const { outdated } = await apply()

  expect(outdated).toMatchObject([{ differences: ['files'], isTrial: true }])
  expect(await stored()).toContain('former')
})

test("a worker can read its group's record and no other", async () => {
  vi.stubEnv('PULL_PASSWORD', 'hunter2')
  const { apply, operation } = await cluster({ registries, files: [forMasters] })
  await apply()
  const worker = { role: 'node', cluster: 'try', group: 'nodes', machineId: 'nodes-1' } as const

  const readable = (await operation.store.entries('try/settings/')).filter(({ key }) =>
    mayUse(worker, 'read', key),
  )

  expect(readable.map(({ value }) => JSON.parse(value))).toEqual([
    { version: 1, settings: { registries }, texts: { $PULL_PASSWORD: 'hunter2' } },
  ])
})

test.each([
  ['trustedCas', '-----BEGIN PRIVATE KEY-----\nhunter2', (reference) => [reference]],
  ['auditPolicy', 'rules: [hunter2', (reference) => reference],
  [
    'files',
    Buffer.from('hunter2\xff', 'latin1'),
    (content) => [{ path: '/etc/x', content, roles: ['node'] }],
  ],
])('a wrong file for %s changes nothing, and is not quoted', async (field, bytes, around) => {
  const fromFile = join(await scratch(), 'file')
  writeFileSync(fromFile, bytes)
  const { plan } = await cluster({ [field]: around({ fromFile }) })

  const { problems } = await plan()

  expect(problems).toMatchObject([{ severity: 'error', message: expect.stringContaining(fromFile) }])
  expect(JSON.stringify(problems)).not.toContain('hunter2')
})

test("a file from PowerShell's `>` has the same text as its Unix form", async () => {
  const fromFile = join(await scratch(), 'file')
  const { apply, cloud } = await cluster({
    files: [{ path: '/etc/x', content: { fromFile }, roles: ['node'] }],
  })
  async function userDataFor(bytes: Buffer) {
    writeFileSync(fromFile, bytes)
    await apply()
    return cloud.inventory.groups.find(({ name }) => name === 'nodes').userData
  }
  const userData = await userDataFor(Buffer.from('one\ntwo\n'))

  expect(await userDataFor(Buffer.from('\ufeffone\r\ntwo\r\n', 'utf16le'))).toEqual(userData)
  expect(await userDataFor(Buffer.from('one\r\ntwo\r\n'))).not.toEqual(userData)
})

test('neither another checkout nor the return to a former text changes user data', async () => {
  const files = [{ path: '/etc/x', content: { fromFile: 'x' }, roles: ['node'] }]
  const [mine, theirs] = [await scratch(), await scratch()]
  const { apply, cloud, operation } = await cluster({})
  async function from(folder: string, text: string) {
    writeFileSync(join(folder, 'x'), text)
    await writeDeclared(
      operation,
      await readDeclared(operation.store, 'try'),
      declared({ files }, {}, join(folder, 'try.yaml')),
    )
    await apply()
    return cloud.inventory.groups.find(({ name }) => name === 'nodes').userData
  }
  const userData = await from(mine, 'good')
  cloud.inventory.machines = [
    { id: 'nodes-1', group: 'nodes', role: 'node', zone: 'a', state: 'running', userData },
  ]

  expect(await from(theirs, 'good')).toEqual(userData)
  expect(await from(theirs, 'wrong')).not.toEqual(userData)
  expect(await from(theirs, 'good')).toEqual(userData)
})

test('a restore takes the settings and texts that all machines had, not those of an unfinished change', async () => {
  vi.stubEnv('PULL_PASSWORD', 'proven')
  const { apply, cloud, operation } = await cluster({ registries })
  await apply()
  const restored = async () =>
    withKnownGoodSettings(
      (await readDeclared(operation.store, 'try')).declaration,
      await readState(operation.store, 'try'),
    )
  expect(await restored()).toBeUndefined()
  const { userData } = cloud.inventory.groups[1]
  cloud.inventory.machines = [
    { id: 'nodes-1', group: 'nodes', role: 'node', zone: 'a', state: 'running', userData },
  ]
  vi.stubEnv('PULL_PASSWORD', 'untried')
  await writeDeclared(
    operation,
    await readDeclared(operation.store, 'try'),
    declared({ registries, sysctls: { 'net.x': '1' } }, { sysctls: { 'net.y': '1' } }),
  )
  await apply()

  const { declaration, state } = await restored()

  expect(declaration).toEqual(declared({ registries }))
  expect(state['groups/nodes.yaml']).not.toContain('net.y')
  expect(JSON.parse(state['settings/inputs.json']).inputs).toEqual({
    $PULL_PASSWORD: { text: 'proven', version: 1 },
    '#2': { version: 2 },
  })
})
