import { expect, test } from 'vitest'
import { grantsTo, referencesOf } from '../../../src/features/snapshots/references.ts'

function found(kind: string, rest: object, apiVersion = 'v1'): string[] {
  const object = { apiVersion, kind, metadata: { name: 'x' }, ...rest }
  const resource = { isCustom: apiVersion.startsWith('example') }
  return referencesOf({ object, resource } as never)
    .map(({ strength, kind, namespace, name, keys }) =>
      [strength, kind, [namespace, name].filter(Boolean).join('/'), ...keys].join(' '),
    )
    .sort()
}

const spec = {
  serviceAccountName: 'app',
  priorityClassName: 'high',
  runtimeClassName: 'gvisor',
  imagePullSecrets: [{ name: 'pull' }, { name: '' }],
  resourceClaims: [{ name: 'gpu', resourceClaimTemplateName: 'gpus' }],
  initContainers: [{ image: 'a', envFrom: [{ secretRef: { name: 'init' } }] }],
  containers: [
    {
      image: 'a',
      envFrom: [{ configMapRef: { name: 'extra', optional: true } }],
      env: [
        { name: 'A', valueFrom: { secretKeyRef: { name: 'db', key: 'password' } } },
        { name: 'B', valueFrom: { configMapKeyRef: { name: '{{inputs.name}}', key: 'b' } } },
      ],
    },
  ],
  volumes: [
    { name: 'a', secret: { secretName: 'tls' } },
    { name: 'b', secret: { secretName: 'extra', optional: true } },
    { name: 'c', projected: { sources: [{ configMap: { name: 'ca', items: [{ key: 'ca.crt' }] } }] } },
    { name: 'd', csi: { driver: 'csi.example.com', nodePublishSecretRef: { name: 'csi' } } },
    { name: 'e', persistentVolumeClaim: { claimName: 'data' } },
    { name: 'f', ephemeral: { volumeClaimTemplate: { spec: { storageClassName: 'fast' } } } },
  ],
}

test.each([
  ['Pod', 'v1', { spec }],
  ['PodTemplate', 'v1', { template: { spec } }],
  ['DaemonSet', 'apps/v1', { spec: { template: { spec } } }],
  ['CronJob', 'batch/v1', { spec: { jobTemplate: { spec: { template: { spec } } } } }],
  ['Trainer', 'example.com/v1', { spec: { roles: [{ pods: { spec } }] }, status: { last: { spec } } }],
])('a %s needs what its pods refer to, unless that is optional', (kind, apiVersion, rest) => {
  expect(found(kind, rest, apiVersion)).toEqual([
    'expected Secret pull',
    'required CSIDriver csi.example.com',
    'required ConfigMap ca ca.crt',
    'required PersistentVolumeClaim data',
    'required PriorityClass high',
    'required ResourceClaimTemplate gpus',
    'required RuntimeClass gvisor',
    'required Secret csi',
    'required Secret db password',
    'required Secret init',
    'required Secret tls',
    'required ServiceAccount app',
    'required StorageClass fast',
  ])
})

test.each([
  ['PersistentVolumeClaim', { spec: { storageClassName: 'a' } }, ['required StorageClass a']],
  [
    'PersistentVolumeClaim',
    { spec: { storageClassName: 'a', volumeName: 'v', dataSourceRef: { kind: 'Origin', name: 'o' } } },
    ['required PersistentVolume v'],
  ],
  [
    'PersistentVolume',
    {
      spec: {
        storageClassName: 'a',
        csi: { driver: 'd', nodeStageSecretRef: { name: 's', namespace: 'n' } },
      },
    },
    ['possible CSIDriver d', 'required Secret n/s'],
  ],
  [
    'StorageClass',
    {
      parameters: {
        'csi.storage.k8s.io/provisioner-secret-name': 's',
        'csi.storage.k8s.io/provisioner-secret-namespace': 'n',
        'csi.storage.k8s.io/node-stage-secret-name': 't',
        'csi.storage.k8s.io/node-stage-secret-namespace': `\${pvc.namespace}`,
      },
    },
    ['expected Secret n/s'],
  ],
  [
    'Ingress',
    {
      spec: { ingressClassName: 'c', tls: [{ secretName: 's' }], defaultBackend: { service: { name: 'w' } } },
    },
    ['expected IngressClass c', 'expected Secret s', 'expected Service w'],
  ],
  ['RoleBinding', { roleRef: { kind: 'ClusterRole', name: 'a:b' } }, ['expected ClusterRole a:b']],
  ['ConfigMap', { data: { priorityClassName: 'high' } }, []],
])('the references of a %s', (kind, rest, expected) => {
  expect(found(kind, rest)).toEqual(expected)
})

test("outside a pod template, a custom resource's fields are only possible needs", () => {
  const spec = { issuerRef: { kind: 'ClusterIssuer', name: 'ca' }, auth: { secretRef: { name: 'token' } } }

  expect(found('Widget', { spec }, 'example.com/v1')).toEqual([
    'possible ClusterIssuer ca',
    'possible Secret token',
  ])
})

test.each([
  [{ kind: 'ServiceAccount', name: 'app' }, true],
  [{ kind: 'ServiceAccount', name: 'app', namespace: 'other' }, false],
  [{ kind: 'ServiceAccount', name: 'app2' }, false],
  [{ kind: 'User', name: 'system:serviceaccount:shop:app' }, true],
  [{ kind: 'Group', name: 'system:serviceaccounts:shop' }, true],
  [{ kind: 'User', name: 'app' }, false],
])('a binding for %j is one of the account shop/app: %s', (subject, expected) => {
  const metadata = { name: 'x', namespace: 'shop' }
  const binding = {
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'RoleBinding',
    metadata,
    subjects: [subject],
  }

  expect(grantsTo(binding, 'shop', 'app')).toBe(expected)
})
