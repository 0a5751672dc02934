import { expect, test } from 'vitest'
import { decideObject } from '../../../src/agent/installed/decide.ts'
import { type Manifest, pathOf } from '../../../src/agent/installed/manifest.ts'
import { clusterComponents } from '../../../src/agent/seats/installed/components.ts'
import { imageReferences } from '../../../src/assets/images.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { parseKubernetesYaml } from '../../../src/base/kubernetes-yaml.ts'
import type { MasterFacts } from '../../../src/kube/config/kubeadm-config.ts'
import { declare } from '../../operations/support.ts'

function manifestsOf(flags = {}, address = '10.213.0.1') {
  const { cluster } = declare(flags)
  const master = { cluster, endpoint: { address, port: 8443 }, machine: { isContainer: true } } as MasterFacts
  return clusterComponents({ master, zones: 3, caPem: 'ca' }).flatMap(({ manifests }) => manifests)
}

const find = (manifests, kind: string, name: string) =>
  manifests.find((one) => one.kind === kind && one.metadata.name === name)
const containerOf = (workload) => workload.spec.template.spec.containers[0]

test.each(['1.36.3', '1.37.3'])('the images of %s are those that machines have', (kubernetesVersion) => {
  const manifests = manifestsOf({ kubernetesVersion })
  const images = imageReferences(componentVersions(kubernetesVersion))

  expect(containerOf(find(manifests, 'Deployment', 'coredns')).image).toBe(images.coredns)
  expect(containerOf(find(manifests, 'DaemonSet', 'kube-proxy')).image).toBe(images['kube-proxy'])
})

test('no object belongs to two components', () => {
  const paths = manifestsOf().map(pathOf)

  expect(new Set(paths).size).toBe(paths.length)
})

test('DNS has the tenth address of the Services’ range', () => {
  const service = find(manifestsOf({ serviceCidr: '172.20.0.0/16' }), 'Service', 'kube-dns')

  expect(service.spec.clusterIP).toBe('172.20.0.10')
})

test('CoreDNS uses the endpoint only if its pods are sure to reach it', () => {
  const env = (manifests) => containerOf(find(manifests, 'Deployment', 'coredns')).env

  expect(env(manifestsOf()).map(({ value }) => value)).toEqual(['10.213.0.1', '8443'])
  expect(env(manifestsOf({ networking: 'cni' }))).toBeUndefined()
  expect(env(manifestsOf({}, 'api.example.com'))).toBeUndefined()
})

test('after a restore elsewhere no object names the former endpoint, and edits of their texts stay', () => {
  const wanted = (manifest) => ({ manifest, component: 'x', isOn: true, adopts: false })
  const restored = manifestsOf().map((manifest) => decideObject(wanted(manifest), undefined).object)
  for (const { data = {} } of restored) for (const key of Object.keys(data)) data[key] += '\n# mine'

  const merged = manifestsOf({}, '10.99.0.1').map(
    (manifest, index) => decideObject(wanted(manifest), restored[index]).object ?? restored[index],
  )

  expect(JSON.stringify(restored)).toContain('10.213.0.1')
  expect(JSON.stringify(merged)).not.toContain('10.213.0.1')
  for (const { data = {} } of merged) for (const text of Object.values(data)) expect(text).toMatch(/# mine$/)
})

/** kube-proxy's ConfigMap after each step, which either declares fields or edits the text. */
function proxyConfigAfter(...steps: (object | ((text: string) => string))[]): string {
  const master = {
    cluster: declare().cluster,
    endpoint: { address: 'api', port: 1 },
    machine: {},
  } as MasterFacts
  let found: Manifest | undefined
  for (const step of [{}, ...steps]) {
    if (typeof step === 'function') {
      found.data['config.conf'] = step(found.data['config.conf'])
      continue
    }
    const components = clusterComponents({ master, zones: 3, caPem: 'ca', proxyFields: step })
    const { manifests, declared } = components.find(({ name }) => name === 'kubeProxy')
    const manifest = find(manifests, 'ConfigMap', 'kube-proxy')
    const wanted = { manifest, declared, component: 'kubeProxy', isOn: true, adopts: false }
    found = decideObject(wanted, found).object ?? found
    expect(decideObject(wanted, found).do).toBe('nothing')
  }
  return found.data['config.conf']
}

const forPrometheus = (text: string) =>
  text.replace(/^metricsBindAddress:.*/m, '# For Prometheus\nmetricsBindAddress: 0.0.0.0:10249')
const syncing = { nftables: { minSyncPeriod: '3s' } }

test('a declared field arrives in an edited kube-proxy configuration, and leaves it again', () => {
  const text = proxyConfigAfter(forPrometheus, syncing)

  expect(parseKubernetesYaml(text)).toMatchObject({ ...syncing, metricsBindAddress: '0.0.0.0:10249' })
  expect(text).toContain('# For Prometheus')
  expect(proxyConfigAfter(forPrometheus, syncing, {})).toBe(proxyConfigAfter(forPrometheus))
})

test.each([
  ['before', [(text) => `${text}nftables: {minSyncPeriod: 9s, syncPeriod: 1m}\n`, syncing]],
  ['afterwards', [syncing, (text) => text.replace('3s', '9s\n  syncPeriod: 1m'), syncing]],
  [
    'as JSON',
    [(text) => JSON.stringify({ ...parseKubernetesYaml(text), nftables: { syncPeriod: '1m' } }), syncing],
  ],
])('a declared field wins over an edit made %s, and the field beside it stays', (_, steps) => {
  const nftables = (...more) => parseKubernetesYaml(proxyConfigAfter(...steps, ...more)).nftables

  expect(nftables()).toEqual({ minSyncPeriod: '3s', syncPeriod: '1m' })
  expect(nftables({})).toEqual({ syncPeriod: '1m' })
})

test('declared strings that look like other types stay strings', () => {
  const fields = { a: 'no', b: '0400', c: '1e3', d: ['1:30'], e: '' }

  expect(parseKubernetesYaml(proxyConfigAfter(forPrometheus, fields))).toMatchObject(fields)
})

test('a configuration that is no longer YAML is left alone', () => {
  expect(proxyConfigAfter(() => 'a: [', syncing)).toBe('a: [')
})
