import { markedUidKey, ownPolicyKey, postponedKey, recycleBinKey } from '../../core/plan/recycle-bin.ts'
import { guardProbe } from '../../kube/api/recycle-bin.ts'
import { compareVersions, minorOf } from '../../spec/kubernetes-version.ts'
import type { Manifest } from '../installed/manifest.ts'

/**
 * Setting `Retain` on a volume that the bin retains changes nothing, so only admission sees the request. Where it can
 * mutate, it gives the volume to its user. Elsewhere it denies the request. Mutation runs first, so both are installed.
 */

const apiVersion = 'admissionregistration.k8s.io/v1'
/** The versions that serve each kind by default. */
const servedSince = { Validating: '1.30', Mutating: '1.36' } as const

function policy(
  kind: keyof typeof servedSince,
  name: string,
  operation: 'UPDATE' | 'DELETE',
  spec: object,
  binding: object = {},
): Manifest[] {
  const matchConstraints = {
    objectSelector: {
      matchExpressions: [
        { key: recycleBinKey, operator: 'Exists' },
        { key: recycleBinKey, operator: 'NotIn', values: ['false'] },
      ],
    },
    resourceRules: [
      { apiGroups: [''], apiVersions: ['v1'], resources: ['persistentvolumes'], operations: [operation] },
    ],
  }
  const common = { apiVersion, metadata: { name } }
  return [
    {
      ...common,
      kind: `${kind}AdmissionPolicy`,
      spec: { failurePolicy: 'Ignore', matchConstraints, ...spec },
    },
    { ...common, kind: `${kind}AdmissionPolicyBinding`, spec: { policyName: name, ...binding } },
  ]
}

const named = (expressions: Record<string, string>): { name: string; expression: string }[] =>
  Object.entries(expressions).map(([name, expression]) => ({ name, expression }))

const isKubernetes =
  "request.userInfo.username.matches('^system:(kube-|apiserver|serviceaccount:kube-system:)')"
const retains = (object: string): string => `${object}.spec.persistentVolumeReclaimPolicy == 'Retain'`
const same = (field: string): string => `object.metadata.?${field} == oldObject.metadata.?${field}`
const mayExpire = (object: string): string =>
  `(${object}.metadata.?labels[?'${ownPolicyKey}'].orValue('') == 'Delete')`

const variables = named({
  manager: "has(request.options.fieldManager) ? request.options.fieldManager : ''",
  isKubectl: "variables.manager.startsWith('kubectl')",
  isPerson: "variables.isKubectl || !request.userInfo.username.startsWith('system:')",
  keepsRetain: `${retains('oldObject')} && ${retains('object')} && variables.manager != 'holdfast' && (variables.isKubectl || !${isKubernetes})`,
  // A request that changes nothing has no other purpose.
  setsRetain: [
    'variables.keepsRetain && object.spec == oldObject.spec',
    ...['labels', 'annotations', 'finalizers', 'ownerReferences'].map(same),
  ].join(' && '),
})

const removing = (field: string, keys: readonly string[]): string =>
  `${JSON.stringify(keys)}.filter(key, has(object.metadata.${field}) && key in object.metadata.${field})` +
  `.map(key, JSONPatch{op: 'remove', path: '/metadata/${field}/' + jsonpatch.escapeKey(key)})`

/** A controller with a stale cache can repeat a request, so its volume stays in the bin, where it is listed. */
const handOver = policy('Mutating', 'holdfast-recycle-bin', 'UPDATE', {
  reinvocationPolicy: 'Never',
  variables,
  mutations: [
    `variables.setsRetain && variables.isPerson ? ${removing('labels', [recycleBinKey, ownPolicyKey])} + ${removing('annotations', [markedUidKey, postponedKey])} : []`,
    // A patch can set `Retain` along with something that leaves no trace in `managedFields`, such as removing `claimRef`.
    `(variables.setsRetain || variables.keepsRetain && variables.isKubectl) && ${mayExpire('oldObject')} && ${mayExpire('object')} ? ${removing('labels', [ownPolicyKey])} : []`,
  ].map((expression) => ({ patchType: 'JSONPatch', jsonPatch: { expression } })),
})

const deny = policy(
  'Validating',
  guardProbe.policy,
  'UPDATE',
  {
    variables,
    validations: [
      {
        expression: `variables.manager != '${guardProbe.fieldManager}'`,
        message: 'this policy is in effect',
      },
      {
        // Server-side apply records its manager, which keeps the volume.
        expression: `!variables.setsRetain || !variables.isPerson && !${mayExpire('object')} || variables.manager != '' && object.metadata.?managedFields.orValue([]).exists(one, one.manager == variables.manager && one.operation == 'Apply' && 'f:spec' in one.fieldsV1 && 'f:persistentVolumeReclaimPolicy' in one.fieldsV1['f:spec'])`,
        messageExpression: `'the recycle bin has set Retain for a limited time, and this request would not change that. To keep the volume permanently, run: kubectl label pv ' + object.metadata.name + ' ${recycleBinKey}-'`,
      },
    ],
  },
  { validationActions: ['Deny'] },
)

/** Provisioners remove their finalizer from a retained volume. */
const warn = policy(
  'Validating',
  'holdfast-recycle-bin',
  'DELETE',
  {
    matchConditions: named({ 'by-user': `!${isKubernetes}`, retained: retains('oldObject') }),
    validations: [
      {
        expression: 'false',
        message:
          'the recycle bin retains this volume, so its storage is neither deleted nor wiped with the PV. Delete it in your storage system, and use `holdfast recycle-bin empty` next time',
      },
    ],
  },
  { validationActions: ['Warn'] },
)

export const allBinPolicies: readonly Manifest[] = [...deny, ...handOver, ...warn]

export function binPoliciesFor(kubernetesVersion: string): readonly Manifest[] {
  const serves = (kind: keyof typeof servedSince): boolean =>
    compareVersions(minorOf(kubernetesVersion), servedSince[kind]) >= 0
  if (serves('Mutating')) return allBinPolicies
  return serves('Validating') ? [...deny, ...warn] : []
}
