import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { architecture } from '../../../src/assets/architecture.ts'
import { engineRecipe, nodeImageRecipe } from '../../../src/assets/fleet.ts'
import { obtain } from '../../../src/assets/recipe.ts'
import { assetContext } from '../../../src/assets/resolve.ts'
import { silent } from '../../../src/base/events.ts'
import { resolveHome } from '../../../src/base/system/home.ts'
import { type Bed, operatorRange, startBed, storePlace } from '../../aws-emulator/bed.ts'
import { type AwsCluster, clusterOn } from '../../e2e/support/aws-cluster.ts'
import { targetOf } from '../../e2e/support/client.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { kubeconfigFile } from '../../e2e/support/place.ts'
import { loadProbe } from '../../e2e/support/probe.ts'
import { appObjects, asYaml } from '../../features/fleet/app.ts'
import { east, oneMachine, podsOn } from '../fleet/support.ts'

/** A hub on an emulated AWS. That has room for one cluster, so the member is a local one, known only by its kubeconfig. */
let bed: Bed
let hub: AwsCluster
const timeout = 15 * 60_000

/** The operator's computer on the bed has no DNS, and `assets fetch` leaves a hub's images out. */
beforeAll(async () => {
  const context = await assetContext({ cache: resolveHome().cache, report: silent })
  await obtain(engineRecipe(architecture()), context)
  await obtain(nodeImageRecipe(architecture(), context), context)
}, 2 * timeout)

beforeAll(async () => {
  bed = await startBed()
  hub = clusterOn(bed, 'hub', `s3://${storePlace.bucket}/${storePlace.prefix}`)
  await mustRun(['up', east, ...oneMachine])
  await loadProbe(east)
  const { hostname, port } = new URL(targetOf(east).server)
  const [{ ifname }] = JSON.parse(
    execFileSync('ip', ['-json', 'address', 'show', 'to', bed.gateway], { encoding: 'utf8' }),
  )
  execFileSync('nft', [
    `insert rule inet ${ifname} input iifname ${ifname} ip daddr ${hostname} tcp dport ${port} accept`,
  ])
}, timeout)

afterEach((context) => hub.afterTest(context))

afterAll(async () => {
  await holdfast(['delete', 'cluster', east, '--yes', '--delete-data'])
  await hub?.close()
})

/** The bed's machines have no default route. */
async function untilHubWorks() {
  await hub.works()
  const route = ['ip', 'route', 'replace', new URL(targetOf(east).server).hostname, 'via', bed.gateway]
  await hub.holdfast('--name=hub', 'shell', hub.masterIn(0).id, ...route)
}

async function apply(version: string) {
  const file = join(hub.computer, 'app.yaml')
  writeFileSync(file, asYaml(appObjects('web', { version })))
  await hub.holdfast('fleet', 'apply', 'shop', '--app=web', '-f', file)
  expect((await podsOn(east, 'web')).map(({ labels }) => labels.version)).toEqual([version])
}

test('a hub on AWS runs an application on a foreign member', { timeout }, async () => {
  const place = ['--cloud=aws', `--zones=${bed.zones[0]}`, `--api-access=${operatorRange}`]
  await hub.holdfast('create', 'cluster', 'hub', ...place, '--masters=1', '--workers=0', '--yes')
  await untilHubWorks()

  console.log(
    await hub.holdfast(
      'fleet',
      'create',
      'shop',
      '--hub=hub',
      `--members=east=${kubeconfigFile}#holdfast-${east}`,
      '--yes',
    ),
  )

  await apply('v1')
})

test('the successor of its only master runs the engine without an operator', { timeout }, async () => {
  await hub.terminate(hub.masterIn(0).id)
  await untilHubWorks()

  await hub.holdfast('fleet', 'validate', 'shop', '--wait=5m')

  const pods = JSON.parse(
    await hub.holdfast('--name=hub', 'kubectl', 'get', 'pods', '--namespace=holdfast-fleet', '--output=json'),
  )
  expect(pods.items.map(({ spec }) => spec.nodeName)).toEqual(Array(2).fill(hub.masterIn(0).id))
  expect(JSON.parse(await hub.holdfast('fleet', 'update', 'shop', '-o', 'json'))).toMatchObject({ steps: [] })
  await apply('v2')
  await hub.holdfast('fleet', 'delete', 'shop', '--yes')
})
