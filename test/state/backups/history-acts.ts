import { expect } from 'vitest'
import { administratorsGroup, revokeAdministrators } from '../../../src/kube/api/administrators.ts'
import { rotateKeys } from '../../../src/operations/certs/rotate.ts'
import { changeCluster } from '../../../src/operations/cluster/change.ts'
import { writeDeclared } from '../../../src/operations/cluster/replace.ts'
import { recoverCluster } from '../../../src/operations/recovery/recover.ts'
import { rollBack } from '../../../src/operations/recovery/roll-back.ts'
import { withMasters, withVersion, withWorkers } from '../../../src/spec/change.ts'
import { readDeclared } from '../../../src/state/declared.ts'
import { certificatesIn } from '../../../src/state/pki/certificates.ts'
import { ensureClusterPki, ensureSecretsKeys } from '../../../src/state/pki/cluster-pki.ts'
import { readRotation } from '../../../src/state/pki/rotation.ts'
import { nextSecretsKeys, secretsKeysFormat } from '../../../src/state/pki/secrets-keys.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { backUp, runCommand, type SimulatedCluster } from './simulated-cluster.ts'
import { apiOf, fallBehind, type Objects, served } from './simulated-etcd.ts'
import { fillGroups, mastersOf, nodesPath, seatOf, trustPath } from './simulated-machines.ts'

/* What can happen in history.test.ts, and what must hold after each restore or recovery. */

export interface Story extends SimulatedCluster {
  keyFile: string
  /** Names of the Secrets that etcd must have. After a killed restore there is more than one right answer. */
  expected: string[][]
  /** The only group of kubeconfigs that may have rights. */
  group: string
  authorities: Set<string>
  /** Those that a finished rotation has replaced. */
  retired: string[]
  seen: Set<string>
}

/** `choice` selects a size, a backup or a master. `changes`: see `runCommand`. */
export type Act = (story: Story, choice: number, changes?: number) => Promise<unknown>

export const older = '1.36.3'
const newer = '1.37.3'
export const secretsPath = '/api/v1/namespaces/shop/secrets'
const bindingPath = '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/holdfast:administrators'

export const objectsOf = ({ volumes }: Story): Objects => served(volumes)?.objects ?? {}
export const under = (path: string, objects: Objects): Objects[] =>
  Object.entries(objects).flatMap(([key, object]) => (key.startsWith(path) ? object : []))
export const namesUnder = (path: string, objects: Objects): string[] =>
  under(path, objects).map(({ metadata }) => metadata.name)
export const placeOf = ({ volumes, store }: Story) => ({ api: apiOf(volumes), store, cluster: 'try' })
export const stageOf = async ({ store }: Story) => (await readRotation(store, 'try'))?.stage
export const isDown = (story: Story): boolean =>
  !served(story.volumes) || mastersOf(story).some(({ isPaused }) => isPaused)

export async function workersOf({ store, inventory }: Story): Promise<{ declared: number; running: number }> {
  const { groups } = (await readDeclared(store, 'try')).declaration
  const declared = groups.find(({ spec }) => spec.role === 'node').spec.size
  return { declared, running: inventory.machines.filter(({ role }) => role === 'node').length }
}

const change = (story: Story, how: Parameters<typeof changeCluster>[2], changes?: number) =>
  runCommand(story, (operation) => changeCluster(operation, 'try', how, { apply: true }), changes)

function endMachines(story: Story, ended: readonly { id: string }[]): Promise<void> {
  story.inventory.machines = story.inventory.machines.filter((one) => !ended.includes(one))
  return fillGroups(story)
}

export const write: Act = async (story) => {
  const [{ name: key }] = (await ensureSecretsKeys(story.store, 'try')).keys
  const name = `secret-${served(story.volumes).generation}-${served(story.volumes).index}`
  await apiOf(story.volumes).create(secretsPath, { metadata: { name }, key })
  story.expected = [[...story.expected[0], name]]
}

/** One stage of its command. */
export const rotateSecretsKey: Act = async (story) => {
  const record = await ensureSecretsKeys(story.store, 'try')
  if (record.rotation === 'sign')
    for (const name of namesUnder(secretsPath, objectsOf(story)))
      await apiOf(story.volumes).patch(`${secretsPath}/${name}`, { key: record.keys[0].name })
  await story.store.put(keys.secretsKeys('try'), secretsKeysFormat.write(nextSecretsKeys(record)))
}

export const rotateCas: Act = async (story, _, changes) => {
  const { declared, running } = await workersOf(story)
  // It waits for a complete cluster.
  if (running < declared) return
  await runCommand(story, (operation) => rotateKeys(operation, 'try', 'ca'), changes)
  const present = await authoritiesOf(story)
  for (const one of present) story.authorities.add(one)
  if ((await stageOf(story)) === 'done')
    story.retired = [...story.authorities].filter((one) => !present.includes(one))
}

export const revoke: Act = async (story) => {
  await revokeAdministrators(placeOf(story))
  story.group = await administratorsGroup(placeOf(story))
}

/** One master. */
export const upgrade: Act = async (story) => {
  await change(story, (declaration) => withVersion(declaration, newer))
  const old = mastersOf(story).filter(({ userData }) => userData.kubernetesVersion === older)
  await endMachines(story, old.slice(0, 1))
}

/** From one to three or back. Members leave without the command, because this etcd has none to remove. */
export const scaleMasters: Act = async (story) => {
  const { store, inventory, volumes, bed } = story
  const leaving = mastersOf(story).filter((master) => seatOf(master) !== 'a')
  if (leaving.length === 0) return change(story, (declaration) => withMasters(declaration, 3))
  const declared = await readDeclared(store, 'try')
  await writeDeclared(bed.operation, declared, withMasters(declared.declaration, 1))
  served(volumes).voters = ['a']
  for (const master of leaving) {
    volumes.delete(seatOf(master))
    await store.delete(keys.seat('try', seatOf(master)))
  }
  inventory.volumes = inventory.volumes.filter(({ seat }) => seat === 'a')
  inventory.groups = inventory.groups.filter(({ name }) => !leaving.some(({ group }) => group === name))
  await endMachines(story, leaving)
}

export const scaleWorkers: Act = (story, choice, changes) =>
  change(story, (declaration) => withWorkers(declaration, choice % 4), changes)

export async function authoritiesOf({ store }: Story): Promise<string[]> {
  const { ca, frontProxyCa, etcdCa } = await ensureClusterPki(store, 'try')
  return [ca, frontProxyCa, etcdCa].map(({ certPem }) => certPem)
}

/** Runs a command that rebuilds etcd and, unless it is killed, checks what it promises. */
async function rebuild(story: Story, command: Parameters<typeof runCommand>[1], changes?: number) {
  const { store, seen } = story
  const [authorities, stage, workers] = [
    await authoritiesOf(story),
    await stageOf(story),
    await workersOf(story),
  ]
  story.bed.events.length = 0

  if (!(await runCommand(story, command, changes))) return void seen.add('killed')

  const objects = objectsOf(story)
  expect(story.expected, 'the data').toContainEqual(namesUnder(secretsPath, objects))
  expect(objects[bindingPath].subjects[0].name, 'the group with rights').toBe(story.group)
  expect([await authoritiesOf(story), await stageOf(story)], 'the CAs').toEqual([authorities, stage])
  checkTrust(story, authorities)
  expect(await workersOf(story), 'the workers').toEqual(workers)
  checkNodes(story)
  const warnings = story.bed.events.flatMap(({ type, message }) => (type === 'warning' ? message : []))
  const isPending = workers.running < workers.declared
  expect(warnings.filter((text) => !text.includes('holdfast delete instance'))).toEqual(
    isPending ? [expect.stringContaining('holdfast update cluster try')] : [],
  )
  expect(await store.get(keys.rebuilt('try'))).toBeUndefined()
  seen.add(`CAs ${stage}`).add(`workers ${Math.sign(workers.running - workers.declared)}`)
}

export function checkTrust(story: Story, [ca, frontProxyCa]: string[]): void {
  const forAggregated = certificatesIn(Object.values(objectsOf(story)[trustPath].data).join(''))
  const onMachines = story.inventory.machines.map(({ caPem }) => certificatesIn(caPem))
  expect(forAggregated).toEqual(expect.arrayContaining([ca, frontProxyCa]))
  for (const trusted of onMachines) expect(trusted, 'CAs of a machine').toContain(ca)
  const accepted = [...forAggregated, ...onMachines.flat()].filter((one) => story.retired.includes(one))
  expect(accepted, 'retired CAs that are accepted').toEqual([])
}

export function checkNodes(story: Story): void {
  const machines = story.inventory.machines.map(({ id }) => id)
  expect(namesUnder(nodesPath, objectsOf(story)).sort(), 'the nodes').toEqual(machines.sort())
}

export const restoreWith =
  (hasKey: boolean): Act =>
  async (story, choice, changes) => {
    const { backup, objects } = story.backups[choice % story.backups.length]
    const { store, seen, expected } = story
    const keyFile = hasKey ? story.keyFile : undefined
    const state = async () => [await store.entries('try/pki/'), story.changesLeft, story.backups.length]
    const [before, , backups] = await state()
    const keysBefore = (await ensureSecretsKeys(store, 'try')).keys.length
    const names = namesUnder(secretsPath, objects)
    story.expected = changes === undefined ? [names] : [names, ...expected]
    const limit = changes ?? 1000
    try {
      await rebuild(story, (operation) => rollBack(operation, 'try', backup.id, { keyFile }), limit)
      if (story.changesLeft >= 0) expect(namesUnder(secretsPath, objectsOf(story))).toEqual(names)
      seen.add((await ensureSecretsKeys(store, 'try')).keys.length > keysBefore ? 'adopted' : 'restored')
    } catch (error) {
      if (error.code !== 'backup-too-new' && (hasKey || error.code !== 'backup-key-missing')) throw error
      seen.add(error.code)
      story.expected = expected
      expect(await state(), 'a refusal changes nothing').toEqual([before, limit, backups])
    }
  }

export const recover = (story: Story, changes?: number): Promise<void> => {
  const options = { from: undefined, keyFile: story.keyFile, show: () => {} }
  return rebuild(story, (operation) => recoverCluster(operation, 'try', options), changes)
}

/** One follower misses the last write, which a backup may have. Then at most one master keeps its volume. */
export const loseQuorum: Act = async (story, choice, changes) => {
  const masters = mastersOf(story)
  const lagging = masters[1]
  const survivor = lagging && masters[choice % 4]
  const isBackedUp = choice % 3 === 0
  const [beforeWrite] = story.expected
  if (lagging) fallBehind(story.volumes.get(seatOf(lagging)))
  await write(story, choice)
  if (isBackedUp) await backUp(story)
  if (!survivor) story.expected = [namesUnder(secretsPath, story.backups.at(-1).objects)]
  else if (survivor === lagging && !isBackedUp) story.expected = [beforeWrite]
  const lost = masters.filter((master) => master !== survivor)
  for (const master of lost) story.volumes.delete(seatOf(master))
  await endMachines(story, lost)
  const left = !survivor ? 'no master' : survivor === lagging ? 'a lagging master' : 'a master'
  story.seen.add(isBackedUp ? `${left} and a new backup` : left)

  await recover(story, changes)
}
