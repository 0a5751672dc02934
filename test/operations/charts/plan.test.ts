import { expect, test } from 'vitest'
import { planReleases, type Release, type WantedRelease } from '../../../src/core/plan/charts.ts'

const wanted = (name: string, more: Partial<WantedRelease> = {}): WantedRelease => ({
  namespace: 'shop',
  name,
  path: name,
  source: name,
  version: '1.0.0',
  chartDigest: 'chart',
  valuesDigest: 'values',
  isPodNetwork: false,
  ...more,
})

const own = { version: '1.0.0', chartDigest: 'chart', valuesDigest: 'values', position: 0, isEdited: false }
const release = (name: string, more: Partial<Release> = {}): Release => ({
  namespace: 'shop',
  name,
  revision: 2,
  status: 'deployed',
  isDeployed: true,
  own,
  ...more,
})
const foreign = (name: string): Release => release(name, { own: undefined })

function planned(...given: Parameters<typeof planReleases>): string[] {
  const { first, last, problems } = planReleases(...given)
  return [
    ...first.map((step) => `first ${step.action} ${step.release}`),
    ...last.map((step) => `${step.action} ${step.release}`),
    ...problems.map(({ severity, path }) => `${severity} ${path}`),
  ]
}

const [a, b] = [wanted('a'), wanted('b')]
const network = wanted('net', { isPodNetwork: true })
const elsewhere = wanted('a', { chartDigest: undefined })

test.each<[string, WantedRelease[], Release[] | undefined, string[]]>([
  ['charts are installed in their order', [b, a], [], ['install-chart b', 'install-chart a']],
  ['a release that matches needs nothing', [a], [release('a')], []],
  ['another chart', [wanted('a', { chartDigest: 'new' })], [release('a')], ['upgrade-chart a']],
  ['other values', [wanted('a', { valuesDigest: 'new' })], [release('a')], ['upgrade-chart a']],
  ['a change by hand', [a], [release('a', { own: { ...own, isEdited: true } })], ['upgrade-chart a']],
  ['a failed upgrade', [a], [release('a', { status: 'failed' })], ['upgrade-chart a']],
  ['a killed upgrade', [a], [release('a', { status: 'pending-upgrade' })], ['upgrade-chart a']],
  [
    'a killed install',
    [a],
    [release('a', { status: 'pending-install', isDeployed: false })],
    ['install-chart a'],
  ],
  ['a killed removal', [], [release('a', { status: 'uninstalling', isDeployed: false })], ['remove-chart a']],
  ["someone else's release is not removed", [], [foreign('a')], []],
  ["someone else's release is not taken over", [a], [foreign('a')], ['error a']],
  ['another namespace', [a], [release('a', { namespace: 'old' })], ['remove-chart a', 'install-chart a']],
  [
    'the last one is removed first',
    [],
    [release('a'), release('b', { own: { ...own, position: 1 } })],
    ['remove-chart b', 'remove-chart a'],
  ],
  [
    'a missing pod network comes before machines',
    [network, a],
    [],
    ['first install-chart net', 'install-chart a'],
  ],
  ['its upgrade does not', [network], [release('net', { status: 'failed' })], ['upgrade-chart net']],
  ['without the API, machines come first', [network, a], undefined, ['install-chart net', 'install-chart a']],
  ["another operator's folder is no obstacle", [elsewhere], [release('a')], ['warning a']],
  ['unless it is needed', [elsewhere], [], ['install-chart a', 'error a']],
])('%s', (_, charts, found, steps) => {
  expect(planned(charts, found)).toEqual(steps)
})
