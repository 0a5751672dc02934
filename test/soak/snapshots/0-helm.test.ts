import { join } from 'node:path'
import { execa } from 'execa'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { writeChart } from '../../operations/charts/support.ts'
import { helmBinary } from '../charts/support.ts'
import { startControlPlane } from './support.ts'

/** Two releases of one chart. `lost` is uninstalled and restored, and `kept` is not. Each case builds on the one before. */
let live: Awaited<ReturnType<typeof startControlPlane>>
let chart: string
let snapshot: string

const rbac = 'apiVersion: rbac.authorization.k8s.io/v1'
const binding = (kind: string, namespace = '') => `${rbac}
kind: ${kind}Binding
metadata: {name: {{ .Release.Name }}${namespace}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ${kind}, name: {{ .Release.Name }} }
subjects: [{kind: ServiceAccount, name: app, namespace: {{ .Release.Namespace }} }]
---
${rbac}
kind: ${kind}
metadata: {name: {{ .Release.Name }}${namespace} }
rules: [{apiGroups: [''], resources: [configmaps], verbs: [get{{ if .Values.debug }}, list{{ end }}]}]
`

const templates = {
  'cluster.yaml': binding('ClusterRole', ' '),
  'leader.yaml': binding('Role', ', namespace: kube-system'),
  'account.yaml': '{apiVersion: v1, kind: ServiceAccount, metadata: {name: app}}',
  'settings.yaml': `apiVersion: v1
kind: ConfigMap
metadata: {name: app}
data: {version: 'v{{ .Values.version }}'{{ if .Values.debug }}, debug: 'on'{{ end }} }`,
  'workload.yaml': `apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec:
      serviceAccountName: app
      containers:
        - name: app
          image: app:{{ .Values.version }}
          env: [{name: MODE, value: live}{{ if .Values.debug }}, {name: DEBUG, value: 'on'}{{ end }}]`,
  'webhook.yaml': `apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: {{ .Release.Name }} }
webhooks:
  - name: app.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {name: app, namespace: {{ .Release.Namespace }}, path: '/v{{ .Values.version }}'}}`,
}

const helm = async (release: string, verb: string, ...words: string[]) =>
  execa(await helmBinary(), [verb, release, ...words, `--namespace=${release}`], {
    env: { ...live.env, HOME: live.cli.cwd, NO_PROXY: '*', no_proxy: '*' },
  })

const inBoth = async (verb: string, ...words: string[]) => {
  for (const release of ['kept', 'lost']) await helm(release, verb, ...words)
}

/** The release's objects and who owns their fields, without what differs between any two releases. */
async function stateOf(release: string) {
  const lists = [
    `-n ${release} deployment/app configmap/app serviceaccount/app`,
    `-n kube-system role/${release} rolebinding/${release}`,
    ['clusterrole', 'clusterrolebinding', 'validatingwebhookconfiguration']
      .map((kind) => `${kind}/${release}`)
      .join(' '),
  ]
  const texts = await Promise.all(
    lists.map((list) => live.kubectl(`get ${list} -o json --show-managed-fields`)),
  )
  return texts
    .flatMap((text) => JSON.parse(text.replaceAll(release, 'NAME')).items)
    .map(({ metadata: { labels, managedFields }, status: _, ...content }) => ({
      ...content,
      labels,
      owners: managedFields
        .filter(({ manager }) => manager !== 'kube-controller-manager')
        .map(({ manager, operation, fieldsV1 }) => ({ manager, operation, fieldsV1 })),
    }))
}

async function restore(...flags: string[]) {
  const words = ['restore', snapshot, '-n', 'lost', `--encryption-config=${live.encryption}`]
  const { code, out, err } = await live.backup(...words, '--wait=0', '--yes', '-o', 'json', ...flags)
  expect(out, err).not.toBe('')
  return { code, objects: JSON.parse(out).objects }
}

const outside = [
  'clusterrole.rbac.authorization.k8s.io/lost',
  'clusterrolebinding.rbac.authorization.k8s.io/lost',
  'role.rbac.authorization.k8s.io/lost',
  'rolebinding.rbac.authorization.k8s.io/lost',
  'validatingwebhookconfiguration.admissionregistration.k8s.io/lost',
]

beforeAll(async () => {
  live = await startControlPlane()
  chart = writeChart(join(live.cli.cwd, 'chart'), templates)
  await inBoth('install', chart, '--create-namespace', '--set=version=1,debug=true')
  await live.kubectl('create namespace preview')
  await live.kubectl('create -n preview rolebinding deployer --clusterrole=edit --serviceaccount=lost:app')
  snapshot = await live.save('installed.db')
  await live.kubectl('delete namespace preview')
  await helm('lost', 'uninstall', '--cascade=foreground', '--wait')
})
afterAll(() => live?.stop())

test('without the flag, a restore names the parts outside the namespace, creates none, and fails', async () => {
  const { code, objects } = await restore()

  expect(code).toBe(1)
  expect(objects.flatMap(({ object, error }) => (error ? object : [])).sort()).toEqual(outside)
  expect(JSON.stringify(objects)).toContain('grants lost to ServiceAccount lost/app')
  expect(await live.kubectl('get clusterroles -o name')).not.toContain('/lost')
  expect((await restore('--no-cluster-objects')).code).toBe(0)
})

test('a webhook is not restored without its workload', async () => {
  await live.kubectl('delete -n lost deployment/app')
  await live.kubectl('create -n lost quota none --hard=count/deployments.apps=0')
  await expect.poll(() => live.kubectl('get -n lost quota/none'), { timeout: 30_000 }).toContain('0/0')

  expect((await restore('--cluster-objects')).code).toBe(1)

  expect(await live.kubectl('get validatingwebhookconfigurations -o name')).not.toContain('/lost')
  await live.kubectl('delete -n lost quota/none')
})

test('with the flag, the release equals one that was never deleted', async () => {
  expect((await restore('--cluster-objects')).code).toBe(0)

  expect(await stateOf('lost')).toEqual(await stateOf('kept'))
})

test('it also does after an upgrade that drops settings, and after a rollback', async () => {
  await inBoth('upgrade', chart, '--set=version=2')

  expect(JSON.stringify(await stateOf('lost'))).not.toMatch(/debug/i)
  expect(await stateOf('lost')).toEqual(await stateOf('kept'))

  await inBoth('rollback', '1')

  expect(await stateOf('lost')).toEqual(await stateOf('kept'))
})

test('--overwrite gives fields back to Helm, and changes no cluster-wide object', async () => {
  await live.kubectl('set image -n lost deployment/app app=app:broken')
  await live.kubectl('label clusterrole/lost changed=yes')

  expect((await restore('--overwrite', '--cluster-objects')).code).toBe(0)

  expect(await live.kubectl('get clusterrole/lost --show-labels')).toContain('changed=yes')
  await live.kubectl('label clusterrole/lost changed-')
  await inBoth('upgrade', chart, '--set=version=3')
  expect(await stateOf('lost')).toEqual(await stateOf('kept'))
})

test('a rerun gives back the fields of an object that a killed restore has created', async () => {
  const object = await live.api.get('/api/v1/namespaces/lost/serviceaccounts/app')
  await live.kubectl('delete -n lost serviceaccount/app')
  const { name, labels, annotations } = object.metadata
  const copy = JSON.stringify({ ...object, metadata: { name, labels, annotations } })
  await live.kubectl('create -n lost --field-manager=holdfast-restore -f -', copy)

  await restore()

  expect(await live.kubectl('get -n lost serviceaccount/app -o json --show-managed-fields')).not.toContain(
    'holdfast-restore"',
  )
})
