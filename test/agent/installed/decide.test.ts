import { expect, test } from 'vitest'
import { yieldingDefault } from '../../../src/agent/addons/default-class.ts'
import { storage } from '../../../src/agent/addons/storage/storage.ts'
import { decideObject } from '../../../src/agent/installed/decide.ts'
import { configMap, type Manifest, pathOf } from '../../../src/agent/installed/manifest.ts'
import { declare } from '../../operations/support.ts'

const wanted = (manifest: Manifest, more = {}) => ({
  manifest,
  component: 'x',
  isOn: true,
  adopts: false,
  ...more,
})
const [older, newer] = [configMap('x', { image: 'v1' }), configMap('x', { image: 'v2' })]
const image = { 'f:data': { 'f:image': {} } }
const marks = {
  'f:metadata': {
    'f:labels': { 'f:holdfast.dev/installed': {} },
    'f:annotations': { 'f:holdfast.dev/last-manifest': {} },
  },
}
const by = (manager: string, fieldsV1 = {}, operation = 'Update') => ({ manager, operation, fieldsV1 })

/** The object after the step, as the API would store it. */
function after(manifest: Manifest, found?: object) {
  const step = decideObject(wanted(manifest), found)
  const object = 'object' in step ? step.object : found
  return { ...object, metadata: { managedFields: [by('holdfast', image)], ...object.metadata } }
}

const own = after(older)
const { labels, annotations } = own.metadata
const changed = (metadata: object) => ({ ...own, metadata: { ...own.metadata, ...metadata } })
const unmarked = (...managedFields: object[]) => ({ ...older, metadata: { name: 'x', managedFields } })
const alsoBy = (entry: object) => ({ managedFields: [by('holdfast', image), entry] })

test.each([
  // What it is; whether an earlier release set the cluster up; its step in an upgrade; its step when turned off.
  ['Holdfast’s own', own, false, 'replace', 'delete'],
  ['one that a user edited elsewhere', changed(alsoBy(by('kubectl-edit'))), false, 'replace', 'delete'],
  [
    'one that a user applied a manifest to',
    changed({ annotations: { ...annotations, 'kubectl.kubernetes.io/last-applied-configuration': '{}' } }),
    false,
    'replace',
    'nothing',
  ],
  ['the same on the server’s side', changed(alsoBy(by('flux', {}, 'Apply'))), false, 'replace', 'nothing'],
  [
    'one that a user replaced',
    unmarked(by('holdfast', image), by('kubectl-replace')),
    true,
    'replace',
    'nothing',
  ],
  [
    'one that Helm took over',
    changed({ labels: { ...labels, 'app.kubernetes.io/managed-by': 'Helm' } }),
    true,
    'nothing',
    'nothing',
  ],
  ['a user’s own of the same name', unmarked(by('kubectl-create', image)), true, 'nothing', 'nothing'],
  [
    'a user’s copy of Holdfast’s',
    changed({ managedFields: [by('kubectl-create', { ...image, ...marks })] }),
    false,
    'replace',
    'nothing',
  ],
  ['one without any history', unmarked(), true, 'nothing', 'nothing'],
  ['one that kubeadm made for an earlier release', unmarked(by('kubeadm', image)), true, 'replace', 'delete'],
  ['one whose marks a user removed', unmarked(by('holdfast', image)), false, 'replace', 'nothing'],
  [
    'one of an earlier release’s add-on',
    changed({ labels: {}, annotations: { 'holdfast.dev/made-from': '0123' } }),
    false,
    'replace',
    'delete',
  ],
  ['one that is missing', undefined, false, 'create', 'nothing'],
])('%s', (_, found, adopts, inUpgrade, turnedOff) => {
  expect(decideObject(wanted(newer, { adopts }), found).do).toBe(inUpgrade)
  expect(decideObject(wanted(newer, { adopts, isOn: false }), found).do).toBe(turnedOff)
})

test('an object is written once for each manifest', () => {
  const upgraded = after(newer, own)

  expect(decideObject(wanted(older), own).do).toBe('nothing')
  expect(upgraded.data).toEqual({ image: 'v2' })
  expect(decideObject(wanted(newer), upgraded).do).toBe('nothing')
})

test('a search and replace in the whole object is an edit', () => {
  const edited = JSON.parse(JSON.stringify(own).replaceAll('"v1"}', '"mine"}'))
  edited.metadata.managedFields = [by('holdfast'), by('kubectl-replace', image)]

  expect(after(newer, edited).data).toEqual({ image: 'mine' })
})

test('a rollback that brings back the former annotation stays', () => {
  const undone = { ...image, 'f:metadata': { 'f:annotations': { 'f:holdfast.dev/last-manifest': {} } } }

  const found = changed({ managedFields: [by('holdfast'), by('kubectl', undone)] })

  expect(after(newer, found).data).toEqual({ image: 'v1' })
})

test('a copy is upgraded like the original', () => {
  const copy = changed({ managedFields: [by('kubectl-create', { ...image, ...marks })] })

  expect(after(newer, copy).data).toEqual({ image: 'v2' })
})

test('a damaged annotation does not stop an upgrade', () => {
  expect(after(newer, changed({ annotations: { 'holdfast.dev/last-manifest': '?' } })).data.image).toBe('v2')
})

const isDefault = 'storageclass.kubernetes.io/is-default-class'
const classWith = (defaults?: string[]) => yieldingDefault(storage.manifests(declare().cluster), defaults)[0]

test('the built-in StorageClass is the default only while no other one is', () => {
  const first = after(classWith([]))
  const yielded = after(classWith(['standard', 'mine']), first)

  expect(pathOf(first)).toBe('/apis/storage.k8s.io/v1/storageclasses/standard')
  expect(first.metadata.annotations[isDefault]).toBe('true')
  expect(yielded.metadata.annotations).not.toHaveProperty([isDefault])
  expect(after(classWith(['mine'])).metadata.annotations).not.toHaveProperty([isDefault])
  expect(after(classWith([]), yielded).metadata.annotations[isDefault]).toBe('true')
  expect(classWith(undefined)).toBeUndefined()
})

test('a class that a user made no default does not become one again', () => {
  const found = after(classWith([]))
  found.metadata.annotations[isDefault] = 'false'

  expect(after(classWith([]), after(classWith(['mine']), found)).metadata.annotations[isDefault]).toBe(
    'false',
  )
})
