import fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import { eventually } from '../../e2e/support/wait.ts'
import { startControlPlane } from './support.ts'

/* Creates every built-in namespaced kind, deletes the namespace, restores it, and compares what kubectl reads. */

const seed = Number(process.env.HOLDFAST_E2E_SEED ?? Date.now() % 1_000_000)
const pieces = [
  '',
  ' ',
  '\n',
  '\r\n',
  '\t',
  '\0',
  '\u001b[2K',
  '\u2028',
  '"',
  '\\',
  '<&>',
  '$(HOME)',
  '%2F',
  'null',
  '0123',
  '1e3',
  '{"items":[{',
  '}]',
  '🦀',
  'e\u0301',
]
const piece = fc.oneof(fc.constantFrom(...pieces), fc.string({ unit: 'binary' }))
const texts = fc.sample(fc.array(piece, { maxLength: 6 }), { seed, numRuns: 2000 })
const text = (): string => texts.pop().join('')
const textsOf = (keys: string[], value = text) => Object.fromEntries(keys.map((key) => [key, value()]))
const bytes = (): string => Buffer.from(text(), 'utf16le').toString('base64')
const dataKeys = ['9', '10', '__proto__', 'constructor', 'toJSON', '.a-b_c']
/** Stands for an integer that JavaScript would round. */
const large = '9007199254740993'

const meta = (app: string) => ({
  labels: { app, empty: '' },
  annotations: textsOf(['9', '10', 'constructor', 'example.com/a.b']),
})
const podSpec = (more = {}) => ({
  containers: [
    {
      name: 'main',
      image: 'main:1',
      args: [text(), text()],
      env: [{ name: 'A', value: text() }],
      resources: { limits: { cpu: '1500m', memory: '1e9' } },
    },
  ],
  tolerations: [{ key: 'a', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: large }],
  enableServiceLinks: false,
  ...more,
})
const template = (app: string, more = {}) => ({ metadata: meta(app), spec: podSpec(more) })
const workload = (app: string, more = {}) => ({
  spec: { selector: { matchLabels: { app } }, template: template(app), ...more },
})
const job = () => ({ suspend: true, backoffLimit: 0, template: template('job', { restartPolicy: 'Never' }) })
const claim = {
  accessModes: ['ReadWriteOnce'],
  storageClassName: '',
  resources: { requests: { storage: '1Gi' } },
}
const devices = { devices: { requests: [{ name: 'gpu', exactly: { deviceClassName: 'gpu' } }] } }
const oddName = 'a:b ?#&+é\u001b[2K'

/** In the order of creation. The LimitRange and the quota would change or reject some of the objects before them. */
const samples = {
  ServiceAccount: [{ automountServiceAccountToken: false, imagePullSecrets: [{ name: 'registry' }] }],
  ConfigMap: [
    { data: textsOf(dataKeys), binaryData: { raw: bytes() }, immutable: true },
    { metadata: { name: 'x'.repeat(253) }, data: { large: '<'.repeat(1_000_000) } },
    { metadata: { name: undefined, generateName: 'generated-' } },
  ],
  Secret: [{ type: 'example.com/own', data: textsOf(dataKeys, bytes), immutable: true }],
  Role: [
    {
      metadata: { name: oddName },
      rules: [{ apiGroups: [''], resources: ['pods'], verbs: ['get'], resourceNames: [text()] }],
    },
  ],
  RoleBinding: [
    {
      metadata: { name: oddName },
      roleRef: { kind: 'Role', name: oddName },
      subjects: [{ kind: 'User', name: `u${text()}` }],
    },
  ],
  Service: [
    {
      spec: {
        type: 'LoadBalancer',
        externalTrafficPolicy: 'Local',
        selector: { app: 'web' },
        ports: [
          { name: 'a', port: 53, targetPort: 'dns' },
          { name: 'b', port: 53, protocol: 'UDP' },
        ],
      },
    },
    { metadata: { name: 'manual' }, spec: { clusterIP: 'None' } },
    { spec: { type: 'ExternalName', externalName: 'example.com' } },
  ],
  Endpoints: [
    { metadata: { name: 'manual' }, subsets: [{ addresses: [{ ip: '192.0.2.1' }], ports: [{ port: 80 }] }] },
  ],
  EndpointSlice: [
    { addressType: 'IPv6', endpoints: [{ addresses: ['2001:db8::1'], conditions: { ready: false } }] },
  ],
  Ingress: [{ spec: { defaultBackend: { service: { name: 'manual', port: { number: 80 } } } } }],
  NetworkPolicy: [
    { spec: { podSelector: {}, ingress: [{}], egress: [], policyTypes: ['Ingress', 'Egress'] } },
  ],
  PersistentVolumeClaim: [{ spec: claim }],
  Pod: [{ spec: podSpec({ serviceAccountName: 'serviceaccount-0' }) }],
  PodTemplate: [{ template: template('template') }],
  ReplicationController: [{ spec: { replicas: 0, template: template('old') } }],
  ReplicaSet: [workload('set')],
  Deployment: [workload('web'), workload('paused', { paused: true, replicas: 0 })],
  StatefulSet: [
    workload('db', {
      ordinals: { start: 5 },
      persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
      volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
    }),
  ],
  DaemonSet: [workload('daemon')],
  ControllerRevision: [{ revision: large, data: textsOf(dataKeys) }],
  Job: [
    { spec: job() },
    { spec: { ...job(), manualSelector: true, selector: { matchLabels: { app: 'job' } } } },
  ],
  CronJob: [{ spec: { schedule: '0 0 29 2 *', jobTemplate: { spec: job() } } }],
  HorizontalPodAutoscaler: [
    {
      spec: {
        maxReplicas: 3,
        scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'deployment-0' },
        behavior: { scaleDown: { stabilizationWindowSeconds: 0 } },
      },
    },
  ],
  PodDisruptionBudget: [{ spec: { maxUnavailable: 0, selector: {} } }, { spec: { minAvailable: '50%' } }],
  CSIStorageCapacity: [{ storageClassName: 'fast', capacity: '1Ei', nodeTopology: {} }],
  ResourceClaim: [{ spec: devices }],
  ResourceClaimTemplate: [{ spec: { metadata: meta('gpu'), spec: devices } }],
  LimitRange: [
    {
      spec: {
        limits: [
          { type: 'Container', default: { 'ephemeral-storage': '1Mi' } },
          { type: 'PersistentVolumeClaim', max: { storage: '1Mi' } },
        ],
      },
    },
  ],
  ResourceQuota: [{ spec: { hard: { secrets: '0', 'services.nodeports': '0' } } }],
}

const notStored = ['Binding', 'LocalSubjectAccessReview']
const shortLived = ['Event', 'Lease', 'PodCertificateRequest']

/** What a new object cannot share with the original. */
const instanceField =
  /^(uid|resourceVersion|generation|creationTimestamp|status|(.*\/)?controller-uid|holdfast\.dev\/restored-from)$/

test(`every built-in namespaced kind returns unchanged (HOLDFAST_E2E_SEED=${seed})`, async () => {
  const { api, kubectl, save, backup, encryption, stop } = await startControlPlane()
  onTestFinished(stop)
  const rows = (await kubectl('api-resources --namespaced --no-headers'))
    .split('\n')
    .map((row) => row.split(/ +/))
  const versions = new Map(rows.map((row) => [row.at(-1), row.at(-3)]))
  expect([...versions.keys()].filter((kind) => ![...notStored, ...shortLived].includes(kind)).sort()).toEqual(
    Object.keys(samples).sort(),
  )
  const read = async () => {
    const { items } = JSON.parse(
      await kubectl(`-n shop get ${Object.keys(samples).join()} -o json`),
      (key, value, context?: { source: string }) => {
        if (instanceField.test(key)) return undefined
        if (key === 'annotations' && Object.keys(value).length === 0) return undefined
        return typeof value === 'number' ? `number ${context.source}` : value
      },
    )
    const isGenerated = ({ kind, metadata }) =>
      ['Pod', 'EndpointSlice'].includes(kind)
        ? metadata.ownerReferences
        : kind === 'Endpoints' && metadata.name !== 'manual'
    return Object.fromEntries(
      items.filter((one) => !isGenerated(one)).map((one) => [`${one.kind}/${one.metadata.name}`, one]),
    )
  }
  const home = await api.create('/api/v1/namespaces', { metadata: { name: 'shop', ...meta('shop') } })
  await eventually('the controllers run', 60_000, () =>
    api.get('/api/v1/namespaces/shop/serviceaccounts/default'),
  )
  for (const [kind, some] of Object.entries<{ metadata?: object; [field: string]: unknown }[]>(samples)) {
    if (kind === 'LimitRange')
      await eventually('the StatefulSet has its PVC', 60_000, () =>
        kubectl('-n shop get pod/statefulset-0-5'),
      )
    for (const [index, one] of some.entries()) {
      const metadata = { name: `${kind.toLowerCase()}-${index}`, ...meta('any'), ...one.metadata }
      const apiVersion = versions.get(kind)
      const path = `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}/namespaces/shop/${rows.find((row) => row.at(-1) === kind)[0]}`
      await kubectl(
        `create --raw=${path} -f -`,
        JSON.stringify({ apiVersion, kind, ...one, metadata }).replaceAll(`"${large}"`, large),
      )
    }
  }
  const before = await read()
  const words = [await save('etcd.db'), `--encryption-config=${encryption}`, '-n', 'shop']
  await kubectl('delete namespace shop')

  const { code, out, err } = await backup('restore', ...words, '--yes')

  expect(code, out + err).toBe(0)
  expect(out + err).not.toContain('\u001b')
  const after = await read()
  expect(Object.keys(after)).toEqual(Object.keys(before))
  for (const name of Object.keys(before))
    expect.soft(JSON.stringify(after[name], null, 1), name).toBe(JSON.stringify(before[name], null, 1))
  const { labels, annotations } = home.metadata
  expect((await api.get('/api/v1/namespaces/shop')).metadata).toMatchObject({ labels, annotations })
  expect((await backup('diff', ...words)).out).toContain('Nothing in shop has changed')
})
