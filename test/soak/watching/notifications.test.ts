import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, expect, test } from 'vitest'
import { localHost } from '../../../src/base/exec/local.ts'
import { fleetsFolder, writeFleetNetwork } from '../../../src/clouds/local/records/fleets.ts'
import { localPaths } from '../../../src/clouds/local/records/records.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { cloud, inside, machinesOf } from '../../e2e/support/machines.ts'
import { base, home, smallName } from '../../e2e/support/place.ts'
import { type Receiver, startReceiver, webhookToken } from '../../e2e/support/receiver.ts'
import { mustBeWell } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { declarationText } from '../../operations/charts/support.ts'

const [file, urlFile] = [join(base, 'notified.yaml'), join(base, 'webhook-url')]
let receiver: Receiver

afterAll(async () => {
  receiver?.stop()
  rmSync(join(fleetsFolder(home()), 'receiver'), { recursive: true, force: true })
  await holdfast(['delete', 'cluster', smallName, '--yes', '--delete-data'])
})

function declare(fields: object): string {
  const spec = { egress: 'none', zones: ['a'], addons: { storage: false, metricsServer: false }, ...fields }
  const masters = { 'master-b': { role: 'master', seat: 'b' }, 'master-c': { role: 'master', seat: 'c' } }
  writeFileSync(file, declarationText(spec, masters, smallName))
  return file
}

test('running masters take a webhook without being replaced', async () => {
  await mustRun(['create', '-f', declare({})])
  await mustRun(['up', smallName], 400_000)
  const before = await machinesOf('master', smallName)
  const { gateway, device } = JSON.parse(
    readFileSync(localPaths(home()).clusterRecord(smallName), 'utf8'),
  ).network
  receiver = await startReceiver(gateway)
  writeFileSync(urlFile, `${receiver.webhook}\n`)

  await mustRun(['replace', '-f', declare({ notifications: { webhook: { fromFile: urlFile } } })])
  const said = await mustRun(['update', 'cluster', smallName, '--yes'])

  // The local cloud rewrites its firewall twice a minute, and leaves only a hub's peers open.
  const peers = [{ member: 'receiver', address: gateway, port: receiver.port }]
  await writeFleetNetwork(home(), 'receiver', { hub: smallName, peers, doors: [] })
  await eventually('the port is open', 60_000, async () =>
    expect((await localHost().run(['nft', 'list', 'table', 'inet', device])).stdout).toContain(
      `dport ${receiver.port}`,
    ),
  )
  await mustRun(['notifications', 'test', smallName, '--all-masters'])
  expect(
    receiver
      .messages()
      .map(({ from }) => from)
      .sort(),
  ).toEqual(before.map(({ address }) => address).sort())
  await mustBeWell(smallName)
  const logs = await Promise.all(before.map((master) => inside(master, 'journalctl --no-pager')))
  expect([said, ...logs].join()).not.toContain(webhookToken)
})

test('they send one message about a replaced master', async () => {
  // Every agent must have seen the old machine.
  await sleep(30_000)
  const [victim] = await machinesOf('master', smallName)

  await cloud().power(victim.id, 'kill')

  const title = 'firing HoldfastMasterReplaced'
  await eventually(title, 240_000, async () => expect(receiver.alerts()).toContain(title))
  await sleep(45_000)
  console.log(receiver.messages().map(({ from, text }) => `${from} ${text}`))
  expect(receiver.alerts().filter((one) => !one.endsWith('MasterDown'))).toEqual([title])
})
