import { describe, expect, test } from 'vitest'
import { silent } from '../../../src/base/events.ts'
import { addonChecks } from '../../../src/control-plane/checks/addons.ts'
import { runChecks, waitForChecks } from '../../../src/control-plane/checks/run.ts'
import { contextOf, healthy, type Seen } from './support.ts'

const paths = {
  classes: '/apis/storage.k8s.io/v1/storageclasses',
  services: '/api/v1/services',
  apis: '/apis/apiregistration.k8s.io/v1/apiservices',
}

/** A cluster with all add-ons, whose nodes are two minutes old. */
function withAddons(): Seen {
  const seen = healthy()
  const creationTimestamp = new Date(Date.now() - 120_000).toISOString()
  for (const node of seen.nodes) node.metadata = { ...node.metadata, creationTimestamp }
  seen.objects = {
    [paths.classes]: [
      {
        metadata: {
          name: 'standard',
          annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' },
        },
      },
    ],
    [paths.apis]: [
      {
        metadata: { name: 'v1beta1.metrics.k8s.io' },
        status: { conditions: [{ type: 'Available', status: 'True' }] },
      },
    ],
  }
  return seen
}

/** Name and state of the checks that say more than yes. */
async function remarks(seen: Seen): Promise<string[]> {
  const results = await runChecks(addonChecks(seen.declaration), contextOf(seen))
  return results.flatMap(({ name, ok, note }) => (ok && !note ? [] : [`${name} ${ok ? note : 'failed'}`]))
}

const young = (seen: Seen) => {
  for (const node of seen.nodes) node.metadata = { creationTimestamp: new Date().toISOString() }
}
const ownNetwork = (seen: Seen) => {
  seen.declaration.cluster.spec.networking.kind = 'cni'
}
const waitingService = { spec: { type: 'LoadBalancer' }, metadata: { name: 'web', namespace: 'default' } }

describe('the add-ons of a cluster', () => {
  const cases: [string, (seen: Seen) => void, string[]][] = [
    ['all are there', () => {}, []],
    [
      'none is there',
      (seen) => {
        seen.objects = {}
      },
      ['storage failed', 'metrics failed'],
    ],
    [
      'metrics are on their way in a young cluster',
      (seen) => {
        young(seen)
        seen.objects[paths.apis] = []
      },
      ['metrics soon'],
    ],
    [
      'disabled ones are not missed',
      (seen) => {
        seen.objects = {}
        seen.declaration.cluster.spec.addons = { storage: false, loadBalancer: false, metricsServer: false }
      },
      [],
    ],
    [
      'a Service has no address',
      (seen) => {
        seen.objects[paths.services] = [waitingService]
      },
      ['load-balancer failed'],
    ],
    [
      'without that network there can be no metrics',
      (seen) => {
        ownNetwork(seen)
        for (const node of seen.nodes) node.status = {}
        seen.objects[paths.apis] = []
      },
      [],
    ],
    [
      'with it there must be',
      (seen) => {
        ownNetwork(seen)
        seen.objects[paths.apis] = []
      },
      ['metrics failed'],
    ],
  ]
  test.each(cases)('%s', async (_, change, expected) => {
    const seen = withAddons()
    change(seen)

    expect(await remarks(seen)).toEqual(expected)
  })
})

test.each([
  ['none', true],
  ['nat', false],
] as const)(
  'with egress %s, missing metrics come with advice about the image: %s',
  async (egress, advises) => {
    const seen = withAddons()
    seen.objects[paths.apis] = []
    seen.declaration.cluster.spec.egress = egress

    const failure = (await runChecks(addonChecks(seen.declaration), contextOf(seen))).find(({ ok }) => !ok)

    expect(failure?.reason.includes('holdfast load image')).toBe(advises)
  },
)

test('who waits, waits for what is on its way', async () => {
  const seen = withAddons()
  young(seen)
  const served = seen.objects[paths.apis] ?? []
  seen.objects[paths.apis] = []
  let rounds = 0
  const between = async () => {
    rounds += 1
    if (rounds === 2) seen.objects[paths.apis] = served
  }

  const options = { timeoutMs: 20_000, report: silent, mustPass: true, between }
  const results = await waitForChecks(addonChecks(seen.declaration), contextOf(seen), options)

  expect(results.every(({ ok, note }) => ok && note === undefined)).toBe(true)
  expect(rounds).toBeGreaterThanOrEqual(2)
})
