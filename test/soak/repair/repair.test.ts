import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { CheckResult } from '../../../src/control-plane/checks/check.ts'
import type { Machine } from '../../../src/core/inventory.ts'
import type { ListedMachine } from '../../../src/operations/cluster/lists.ts'
import type { InstanceGroupSpec } from '../../../src/spec/types.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { openStore } from '../../../src/state/store/open.ts'
import { targetOf } from '../../e2e/support/client.ts'
import { nothingLost } from '../../e2e/support/expectations.ts'
import { askJson, holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { mustKubectl } from '../../e2e/support/kubectl.ts'
import { inside, inventory, machinesOf } from '../../e2e/support/machines.ts'
import { base, clusterName, home } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { defined, eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'
import { freeze } from '../replacing/support.ts'
import { blockPort, cutOff, spoilKubelet } from './faults.ts'

const listed = () => askJson<ListedMachine[]>(['get', 'machines', clusterName])
const now = async ({ id }: Machine) => (await inventory()).machines.find((one) => one.id === id)
const worker = async () => defined((await machinesOf('node'))[0], 'worker')

async function coordinator(): Promise<Machine> {
  const lock = await (await openStore(home().storeUrl)).get(keys.agentLock(clusterName, 'duties'))
  const { holder } = JSON.parse(defined(lock, 'lock').value) as { holder: string }
  return defined(
    (await machinesOf('master')).find(({ id }) => id === holder),
    'coordinating master',
  )
}

const restarted = (machine: Machine) =>
  eventually(`${machine.id} restarts`, 240_000, async () => {
    expect(defined(await now(machine), machine.id).bootedAt).not.toBe(machine.bootedAt)
  })

const replaced = (machine: Machine) =>
  eventually(`${machine.id} goes`, 240_000, async () => expect(await now(machine)).toBeUndefined())

async function eventsOf({ id }: Machine): Promise<string[]> {
  const chosen = `--field-selector=involvedObject.name=${id},source=holdfast`
  const reasons = await mustKubectl(['get', 'events', chosen, '-o=jsonpath={.items[*].reason}'])
  return reasons
    .split(' ')
    .filter((reason) => /^(Machine|Repair)/.test(reason))
    .sort()
}

async function repairAfter(after: string): Promise<void> {
  const groups = await askJson<InstanceGroupSpec[]>(['get', 'instancegroups', '--name', clusterName])
  const file = join(base, 'repair.yaml')
  const changed = groups.map((group) => ({ ...group, spec: { ...group.spec, repair: { after } } }))
  writeFileSync(file, changed.map((group) => JSON.stringify(group)).join('\n---\n'))
  await mustRun(['replace', '-f', file])
}

beforeAll(async () => {
  await sharedCluster()
  await repairAfter('30s')
  expect((await listed()).filter(({ differences }) => differences)).toEqual([])
})

// Later files need their broken machines to stay broken.
afterAll(() => repairAfter('5m'))

test('a coordinating master without a network is restarted, and a worker that was stopped on purpose is not', async () => {
  const [master, stopped] = [await coordinator(), await worker()]
  await inside(stopped, 'systemctl stop holdfast-agent')
  await mustRun(['component', 'stop', 'kubelet', '--on', stopped.id, '--name', clusterName])

  await cutOff(master)

  await restarted(master)
  expect((await listed()).find(({ id }) => id === stopped.id)?.repair).toContain(
    'an operator stopped kubelet',
  )
  expect((await now(stopped))?.bootedAt).toBe(stopped.bootedAt)
  await mustRun(['component', 'start', 'kubelet', '--on', stopped.id, '--name', clusterName])
  await inside(stopped, 'systemctl start holdfast-agent')
  await mustBeWell()
  expect([await eventsOf(master), await eventsOf(stopped)]).toEqual([['MachineRestarted'], []])
})

test('a frozen agent is restarted by systemd', async () => {
  const machine = await worker()
  const pid = () => inside(machine, 'systemctl show --property=MainPID --value holdfast-agent')
  await eventually('the watchdog is on', 60_000, async () =>
    expect(await inside(machine, 'systemctl show --property=WatchdogUSec --value holdfast-agent')).toContain(
      '1min',
    ),
  )
  const before = await pid()

  await inside(machine, 'systemctl kill --kill-whom=main --signal=STOP holdfast-agent')

  await eventually('it runs again', 120_000, async () => expect(await pid()).not.toBe(before), 2_000)
  for (const master of await machinesOf('master'))
    expect(await inside(master, 'journalctl -u holdfast-agent -o cat')).not.toContain('Watchdog timeout')
})

test('a frozen worker is restarted although it serves a webhook that refuses all leases', async () => {
  const frozen = await worker()
  const file = join(base, 'leases.json')
  const webhook = {
    name: 'leases.example.com',
    clientConfig: { url: `https://${frozen.address}:10250/` },
    rules: [{ apiGroups: ['*'], apiVersions: ['*'], operations: ['UPDATE'], resources: ['*'] }],
    namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'kube-node-lease' } },
    ...{ sideEffects: 'None', admissionReviewVersions: ['v1'], timeoutSeconds: 2 },
  }
  const kind = { apiVersion: 'admissionregistration.k8s.io/v1', kind: 'ValidatingWebhookConfiguration' }
  writeFileSync(file, JSON.stringify({ ...kind, metadata: { name: 'leases' }, webhooks: [webhook] }))
  const masters = await machinesOf('master')
  await freeze(frozen)

  await mustKubectl(['create', '-f', file])

  await restarted(frozen).finally(() => mustKubectl(['delete', '-f', file]))
  await mustBeWell()
  expect(await machinesOf('master')).toEqual(masters)
  // A second fault within ten minutes would lead straight to a replacement.
  await mustRun(['delete', 'instance', frozen.id, '--name', clusterName, '--yes'])
})

test('a frozen worker and a master without a scheduler are restarted, and replaced when that does not help', async () => {
  const [master, frozen] = [await coordinator(), await worker()]
  const others = (await machinesOf('master')).filter(({ id }) => id !== master.id)
  const writer = await startWriter(targetOf(clusterName))
  await blockPort(master, 10259)
  await spoilKubelet(frozen)

  await freeze(frozen)

  const announced = async () => {
    const { out } = await holdfast(['validate', 'cluster', clusterName, '--quick', '-o', 'json'])
    const { checks } = JSON.parse(out) as { checks: CheckResult[] }
    expect(checks.find(({ name }) => name === 'repairs')?.reason).toMatch(
      new RegExp(`${frozen.id}: [^;]+; it will be (restarted|replaced) at 2`),
    )
  }
  await Promise.all([
    eventually('validate says when', 180_000, announced, 5_000),
    ...[master, frozen].map((machine) => restarted(machine).then(() => replaced(machine))),
  ])
  await mustBeWell()
  nothingLost(await writer.stop(), 20)
  for (const machine of [master, frozen])
    expect(await eventsOf(machine)).toEqual(['MachineReplaced', 'MachineRestarted'])
  expect(await Promise.all(others.map(now))).toEqual(others)
  const journal = await inside(await coordinator(), 'journalctl -u holdfast-agent -o cat')
  expect(journal).toContain(`repair of ${master.id}: kube-scheduler is unhealthy; it is being replaced`)
})

test('a master that boots with a Ready Node but without an apiserver is replaced', async () => {
  await mustBeWell()
  const { id } = await coordinator()
  const master = defined(
    (await machinesOf('master')).find((one) => one.id !== id),
    'another master',
  )
  await blockPort(master, 6443)

  await inside(master, 'sync; reboot').catch(() => {})

  await replaced(master)
  await mustBeWell()
})
