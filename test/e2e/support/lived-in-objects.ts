import { expect } from 'vitest'
import { ensure, get, patch, type Target } from './client.ts'
import { createNamespace } from './lived-in-workloads.ts'
import { eventually } from './wait.ts'

/** What users leave in a cluster besides running pods: their own kinds, large objects, and edits of what was installed. */

const namespace = 'workflows'
const core = `/api/v1/namespaces/${namespace}`
const workflows = `/apis/example.com/v1/namespaces/${namespace}/workflows`
const names = ['first', 'second', 'third']

/** 250 KB, which is just below the limit for an object's annotations. */
const largeText = (name: string): string => ''.padEnd(250_000, `${name} `)

/** A pod of 250 KB that is never scheduled, as workflow engines queue them. */
export const largePod = (name: string): object => ({
  metadata: { name, annotations: { 'example.com/template': largeText(name) } },
  spec: { schedulingGates: [{ name: 'example.com/queue' }], containers: [{ name: 'step', image: 'none' }] },
})

const largeObjects = (name: string): [string, object][] => [
  [`${core}/pods`, largePod(name)],
  [`${core}/configmaps`, { metadata: { name }, data: { text: largeText(name) } }],
  [`${core}/secrets`, { metadata: { name }, data: { text: btoa(largeText(name)) } }],
  [
    workflows,
    { apiVersion: 'example.com/v1', kind: 'Workflow', metadata: { name }, spec: { text: largeText(name) } },
  ],
]

/** A CRD, and pods, ConfigMaps, Secrets and custom objects of 250 KB each. */
export async function createObjects(target: Target): Promise<void> {
  await createNamespace(target, namespace)
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } }
  await ensure(target, '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
    metadata: { name: 'workflows.example.com' },
    spec: {
      group: 'example.com',
      scope: 'Namespaced',
      names: { kind: 'Workflow', plural: 'workflows' },
      versions: [{ name: 'v1', served: true, storage: true, schema }],
    },
  })
  // With several apiservers, a new kind is served after five seconds.
  for (const [path, object] of names.flatMap(largeObjects))
    await eventually(`an object in ${path}`, 30_000, () => ensure(target, path, object))
}

export async function objectsAreThere(target: Target): Promise<void> {
  for (const [path] of largeObjects('any')) {
    const stored = JSON.stringify(await get(target, path))
    const encoded = (text: string) => (path.endsWith('/secrets') ? btoa(text) : text)
    const intact = names.filter((name) => stored.includes(encoded(largeText(name))))
    expect(intact, `intact objects in ${path}`).toEqual(names)
  }
}

const corefile = '/api/v1/namespaces/kube-system/configmaps/coredns'
const ownZone = 'corp.example:53 {\n    hosts {\n        192.0.2.1 db.corp.example\n    }\n}\n'

const readCorefile = async (target: Target): Promise<string> =>
  (await get<{ data: { Corefile: string } }>(target, corefile)).data.Corefile

/** Adds a zone of the user's own. */
export async function editCorefile(target: Target): Promise<void> {
  const text = await readCorefile(target)
  if (!text.includes(ownZone)) await patch(target, corefile, { data: { Corefile: `${text}\n${ownZone}` } })
}

export async function corefileIsEdited(target: Target): Promise<void> {
  expect(await readCorefile(target)).toContain(ownZone)
}
