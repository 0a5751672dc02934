import { expect, test } from 'vitest'
import { removedApiUses } from '../../src/kube/api/removed-apis.ts'

const written = (name: string, apiVersion: string, manager: string) => ({
  metadata: { name, managedFields: [{ apiVersion, manager }] },
})
const requested = (resource: string) =>
  `apiserver_requested_deprecated_apis{group="policy",removed_release="1.25",resource="${resource}",subresource="",version="v1beta1"} 1`

/** The policy group of Kubernetes 1.24. */
async function usesIn(lists: Record<string, object[]>, metrics: string[] = [], version = '1.25') {
  const discovery = {
    '/apis/policy': { versions: [{ version: 'v1' }, { version: 'v1beta1' }] },
    '/apis/policy/v1': { resources: [{ name: 'poddisruptionbudgets' }] },
  }
  const api = {
    tryGet: async (path: string) => discovery[path],
    each: async (path: string, use) => lists[path.replace('/apis/policy/', '')]?.map(use),
  }
  return (await removedApiUses(api, metrics, version)).map(({ resource, objects }) => [resource, ...objects])
}

test('an object shows a use that the apiservers have forgotten, and is read through the new version', async () => {
  const lists = {
    'v1/poddisruptionbudgets': [
      written('old', 'policy/v1beta1', 'helm'),
      written('new', 'policy/v1', 'helm'),
      written('own', 'policy/v1beta1', 'kube-controller-manager'),
    ],
  }

  expect(await usesIn(lists)).toEqual([['poddisruptionbudgets', 'old (helm)']])
  expect(await usesIn(lists, [], '1.24.9')).toEqual([])
})

test('a request counts without an object, unless the kind has no other version', async () => {
  expect(await usesIn({}, ['poddisruptionbudgets', 'podsecuritypolicies'].map(requested))).toEqual([
    ['poddisruptionbudgets'],
  ])
})

test('every object of a kind that disappears counts', async () => {
  expect(await usesIn({ 'v1beta1/podsecuritypolicies': [{ metadata: { name: 'restricted' } }] })).toEqual([
    ['podsecuritypolicies', 'restricted (unknown client)'],
  ])
})
