import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { kubernetes } from '../../../src/base/constants.ts'
import { chooseRange } from '../../../src/clouds/local/network/network.ts'
import { hostRoutes } from '../../../src/clouds/local/network/routes.ts'
import { ensure, targetOf } from '../../e2e/support/client.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { assets, kubectl, mustKubectl } from '../../e2e/support/kubectl.ts'
import { inventory } from '../../e2e/support/machines.ts'
import { base, clusterName, home } from '../../e2e/support/place.ts'
import { mustBeWell, readState, writeState } from '../../e2e/support/state.ts'
import { folderOf } from '../charts/support.ts'
import { suiteRecipe, version } from './binaries.ts'
import { writeImages } from './images.ts'
import { registryUrl, startRegistry } from './registry.ts'
import { requiredSpecs, runSlice, type Slice, type Suite, sliceTimeoutMinutes, specsOf } from './suite.ts'

const minutes = 60_000
const serial = '(Serial || Disruptive)'
const quick = `!Slow && !${serial}`

/** Most specs wait for pods or timeouts, so there are more processes than CPUs. */
const bySig = { 'api-machinery': 4, apps: 4, network: 4, node: 6, storage: 6 }
const otherSigs = Object.keys(bySig).map((name) => `!sig-${name}`)
const slices: Slice[] = [
  ...Object.entries(bySig).map(([name, processes]) => ({
    name,
    labels: `sig-${name} && ${quick}`,
    processes,
  })),
  { name: 'other', labels: [...otherSigs, quick].join(' && '), processes: 4 },
  { name: 'slow', labels: `Slow && !${serial}`, processes: 8 },
  { name: 'serial', labels: serial, processes: 1 },
]

/** Specs that cannot pass on a local cluster: a part of the name, and the reason. */
const expectedFailures: Record<string, string> = {}

const work = join(base, 'conformance')
let suite: Suite

/** The only settings that are not defaults are the second worker, no egress, and the mirror. */
async function createCluster(): Promise<void> {
  const cidr = chooseRange(await hostRoutes())
  const create = `create cluster ${clusterName} --workers 2 --network-cidr ${cidr} --dry-run -o yaml`
  const documents = parseAllDocuments(await mustRun(create.split(' ')))
  documents[0].setIn(['spec', 'registries'], [{ name: '*', mirrors: [{ url: registryUrl(cidr) }] }])
  writeFileSync(join(work, 'cluster.yaml'), documents.join(''))
  await mustRun(['create', '-f', join(work, 'cluster.yaml')])
  const up = await holdfast(['up', clusterName, '--wait', '5m'], 10 * minutes)
  writeState({ ...readState(), up })
  expect(up.code, up.err).toBe(0)
}

/** Runs every image on the workers. With a broken image or mirror, hundreds of specs would each wait for their timeout. */
async function prepull(images: string[]): Promise<void> {
  const labels = { app: 'prepull' }
  const containers = images.map((image, index) => ({
    name: `image-${index}`,
    image,
    imagePullPolicy: 'Always',
    command: ['sleep', '3600'],
  }))
  await ensure(targetOf(clusterName), '/apis/apps/v1/namespaces/default/daemonsets', {
    metadata: { name: 'prepull' },
    spec: {
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers, terminationGracePeriodSeconds: 1 } },
    },
  })
  const patient = { timeoutMs: 4 * minutes }
  const { code } = await kubectl(['rollout', 'status', 'daemonset/prepull', '--timeout=3m'], patient)
  expect(code, await mustKubectl(['events', '--types=Warning'])).toBe(0)
  await mustKubectl(['delete', 'daemonset/prepull', '--cascade=foreground'], patient)
}

beforeAll(async () => {
  expect(version, 'the version of Kubernetes in module/go.mod').toBe(kubernetes.defaultVersion)
  mkdirSync(work, { recursive: true })
  console.log('Building the suite, unless it is cached')
  suite = { binaries: await folderOf(suiteRecipe), work, reports: join(home().cache, 'tests/conformance') }
}, 60 * minutes)

test('the slices cover every conformance spec exactly once', async () => {
  const selected: string[] = []
  for (const slice of slices) selected.push(...(await specsOf(suite, slice)))

  expect(selected.sort()).toEqual((await requiredSpecs(suite)).sort())
})

describe('a cluster with two workers', () => {
  const kubeconfig = join(work, 'kubeconfig')
  let stopRegistry: (() => Promise<void>) | undefined

  beforeAll(async () => {
    const images = await writeImages(suite.binaries, join(work, 'registry'))
    if (!readState().up) await createCluster()
    stopRegistry = await startRegistry(join(work, 'registry'), (await inventory()).network)
    await prepull(images)
    writeFileSync(kubeconfig, await mustKubectl(['config', 'view', '--minify', '--flatten']), { mode: 0o600 })
  }, 25 * minutes)
  afterAll(() => stopRegistry?.())

  for (const slice of slices) {
    test(`passes slice ${slice.name}`, { timeout: (sliceTimeoutMinutes + 10) * minutes }, async () => {
      const failures = await runSlice(suite, slice, { kubeconfig, kubectl: (await assets()).kubectl })

      const reasonFor = (failure: string) =>
        Object.entries(expectedFailures).find(([name]) => failure.split('\n')[0].includes(name))?.[1]
      // vitest prints errors only after the last slice.
      for (const failure of failures) console.log(`${failure}\n  Expected: ${reasonFor(failure) ?? 'no'}`)
      expect(failures.filter((failure) => !reasonFor(failure))).toEqual([])
    })
  }

  test('is still healthy', () => mustBeWell())
})
