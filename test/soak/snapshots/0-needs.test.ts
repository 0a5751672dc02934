import { statSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sha256OfFile } from '../../../src/base/exec/local.ts'
import { readDatabaseStatus } from '../../../src/kube/etcd/database.ts'
import { indexFormat, indexSnapshot } from '../../../src/kube/etcd/snapshot-index.ts'
import { backupFolder } from '../../../src/state/backups/folder.ts'
import { keepBackup } from '../../../src/state/backups/keep.ts'
import { backupPublicKey } from '../../../src/state/backups/operator-key.ts'
import { openMemoryStore } from '../../../src/state/store/memory.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { sampleBackup } from '../../state/backups/sample.ts'
import { startControlPlane } from './support.ts'

/* A control plane on loopback with two backups. Each case has its own namespace. */

let live: Awaited<ReturnType<typeof startControlPlane>>
let first: string
let second: string

const rbac = 'rbac.authorization.k8s.io'
const of = (apiVersion: string, kind: string, path: string, rest = {}) => {
  const [name, namespace] = path.split('/').reverse()
  return { apiVersion, kind, metadata: { name, namespace }, ...rest }
}
const pod = (spec = {}, env?: object[]) => ({ containers: [{ name: 'main', image: 'main', env }], ...spec })
const reads = (name: string, optional = false) => ({
  name: name.toUpperCase(),
  valueFrom: { secretKeyRef: { name, key: 'key', optional } },
})
const secret = (path: string) => of('v1', 'Secret', path, { stringData: { key: 'value' } })
const cronJob = (path: string, spec: object) =>
  of('batch/v1', 'CronJob', path, {
    spec: {
      schedule: '0 0 29 2 *',
      jobTemplate: { spec: { template: { spec: { ...spec, restartPolicy: 'Never' } } } },
    },
  })
const deployment = (path: string, spec: object) =>
  of('apps/v1', 'Deployment', path, {
    spec: { selector: { matchLabels: { a: 'b' } }, template: { metadata: { labels: { a: 'b' } }, spec } },
  })
const binding = (path: string, kind: string, namespace: string) =>
  of(`${rbac}/v1`, path.includes('/') ? 'RoleBinding' : 'ClusterRoleBinding', path, {
    roleRef: { kind, name: 'reader' },
    subjects: [{ kind: 'ServiceAccount', name: 'app', namespace }],
  })
const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }

const objects = [
  ...['classes', 'one', 'broken', 'gone'].map((name) => of('v1', 'Namespace', name)),
  of('apiextensions.k8s.io/v1', 'CustomResourceDefinition', 'trainers.example.com', {
    spec: {
      group: 'example.com',
      scope: 'Namespaced',
      names: { plural: 'trainers', kind: 'Trainer' },
      versions: [
        {
          name: 'v1',
          served: true,
          storage: true,
          schema: { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
        },
      ],
    },
  }),
  of('scheduling.k8s.io/v1', 'PriorityClass', 'high', { value: 10 }),
  of('node.k8s.io/v1', 'RuntimeClass', 'sandbox', { handler: 'sandbox' }),
  of('storage.k8s.io/v1', 'StorageClass', 'fast', { provisioner: 'example.com/fast' }),
  of('networking.k8s.io/v1', 'IngressClass', 'edge', { spec: { controller: 'example.com/edge' } }),
  of('v1', 'Pod', 'classes/bare', { spec: pod({ priorityClassName: 'high' }) }),
  of('example.com/v1', 'Trainer', 'classes/one', {
    spec: { workers: [pod({ runtimeClassName: 'sandbox' })] },
  }),
  of('v1', 'PersistentVolumeClaim', 'classes/data', { spec: { ...claim, storageClassName: 'fast' } }),
  cronJob('classes/report', pod({ volumes: [{ name: 'a', persistentVolumeClaim: { claimName: 'data' } }] })),
  of('networking.k8s.io/v1', 'Ingress', 'classes/web', {
    spec: { ingressClassName: 'edge', rules: [{ host: 'example.com' }] },
  }),
  ...['one/db', 'one/pull', 'one/extra', 'one/unrelated', 'broken/db', 'gone/db'].map(secret),
  of('v1', 'ServiceAccount', 'one/app', { imagePullSecrets: [{ name: 'pull' }] }),
  of(`${rbac}/v1`, 'Role', 'one/reader'),
  of(`${rbac}/v1`, 'ClusterRole', 'reader'),
  binding('one/app', 'Role', 'one'),
  binding('app', 'ClusterRole', 'one'),
  deployment('one/web', pod({ serviceAccountName: 'app' }, [reads('db'), reads('extra', true)])),
  cronJob('broken/report', pod({}, [reads('db'), reads('never', true)])),
  deployment('gone/shop', pod()),
  of('v1', 'Service', 'gone/shop', { spec: { selector: { a: 'b' }, ports: [{ port: 80 }] } }),
]

async function backUp(minutesAgo: number): Promise<string> {
  const [file, home] = [await live.save(`${minutesAgo}.db`), { dir: live.cli.home }]
  const taken = sampleBackup(new Date(Date.now() - minutesAgo * 60_000), {
    sha256: await sha256OfFile(file),
    sizeBytes: statSync(file).size,
    revision: readDatabaseStatus(file).revision,
    snapshotIndex: indexFormat.write(await indexSnapshot(file)),
  } as never)
  const publicPems = [(await backupPublicKey(home)).pem]
  return (
    await keepBackup({ backups: backupFolder(home), store: openMemoryStore(), publicPems }, taken, file)
  ).id
}

async function restore(words: string) {
  const common = [`--kubeconfig=${live.env.KUBECONFIG}`, `--encryption-config=${live.encryption}`]
  const { code, out, err } = await live.backup(
    'restore',
    ...words.split(' '),
    ...common,
    '--wait=0',
    '-o',
    'json',
  )
  const { objects: all = [], error } = JSON.parse(out)
  const names = (isWanted) =>
    all
      .filter(isWanted)
      .map(({ object }) => object.replace(/\..*\//, '/'))
      .sort()
      .join(' ')
  return {
    code,
    failed: names((one) => one.error),
    created: names((one) => one.action === 'create' && !one.error),
    said: err + JSON.stringify([error, all]),
  }
}

beforeAll(async () => {
  live = await startControlPlane()
  expect(await live.cli.run(['create', 'cluster', 'try'])).toMatchObject({ code: 0 })
  const list = JSON.stringify({ apiVersion: 'v1', kind: 'List', items: objects })
  await eventually('the objects exist', 240_000, () => live.kubectl('apply -f -', list), 2000)
  first = await backUp(20)
  await live.kubectl('delete -n broken secret/db')
  await live.kubectl('delete -n gone deployment/shop service/shop secret/db --cascade=foreground')
  second = await backUp(10)
  await live.kubectl('delete namespace classes one broken')
  await live.kubectl('delete priorityclass/high runtimeclass/sandbox sc/fast ingressclass/edge')
  await live.kubectl('delete clusterrole/reader clusterrolebinding/app')
})
afterAll(() => live?.stop())

test('missing classes fail the plan and the restore, until they are restored too', async () => {
  const required = 'priorityclass/high runtimeclass/sandbox storageclass/fast'

  expect(await restore('-n classes')).toMatchObject({ code: 1, failed: `ingressclass/edge ${required}` })
  expect(await restore('-n classes --no-cluster-objects')).toMatchObject({ code: 1, failed: required })
  expect(await restore('-n classes --yes')).toMatchObject({
    code: 1,
    failed: `ingressclass/edge pod/bare ${required}`,
  })

  const all = { code: 0, created: `ingressclass/edge pod/bare ${required}` }
  expect(await restore('-n classes --cluster-objects')).toMatchObject(all)
  expect(await restore('-n classes --cluster-objects --yes')).toMatchObject(all)
  await live.kubectl('get -n classes pod/bare runtimeclass/sandbox sc/fast ingressclass/edge')
})

test('one object returns with what it needs, and nothing else', async () => {
  const expected = {
    code: 1,
    failed: 'clusterrole/reader clusterrolebinding/app',
    created: expect.stringMatching(
      /^deployment\/web namespace\/one (replicaset\S+ )?role\/reader rolebinding\/app secret\/db secret\/pull serviceaccount\/app$/,
    ),
  }

  expect(await restore('-n one --object deploy/web')).toMatchObject(expected)
  expect(await restore('-n one --object deploy/web --yes')).toMatchObject(expected)
  expect(await restore('-n one --object deploy/web --yes --cluster-objects')).toMatchObject({ code: 0 })
})

test('a revoked binding and a removed key are named, and stay as they are', async () => {
  await live.kubectl('delete -n one rolebinding/app')
  await live.api.patch('/api/v1/namespaces/one/secrets/db', { data: { key: null } })

  const result = await restore('-n one --object deploy/web --yes')

  expect(result).toMatchObject({ code: 1, failed: 'rolebinding/app secret/db', created: '' })
  expect(result.said).toContain('--object secret/db --overwrite')
})

test('a need that the newest backup lacks fails the restore, which names the backup that has it', async () => {
  for (const words of ['-n broken', '-n broken --yes', '-n broken --yes'])
    expect(await restore(words)).toMatchObject({
      code: 1,
      failed: 'secret/db',
      said: expect.stringContaining(first),
    })

  expect(await restore('-n broken --object secret/db --yes')).toMatchObject({ code: 0, created: 'secret/db' })
  expect(await restore('-n broken --yes')).toMatchObject({ code: 0 })
})

test('after an uninstall, the restore names the earlier backup and its objects, and creates nothing', async () => {
  for (const words of ['-n gone', '-n gone --yes'])
    expect(await restore(words)).toMatchObject({
      code: 2,
      said: expect.stringMatching(`${first}.* has deployments/shop, secrets/db, services/shop\\. `),
    })
  expect(await live.kubectl('get -n gone deployments -o name')).toBe('')
  expect(await restore(`${second} -n gone --yes`)).toMatchObject({
    code: 0,
    said: expect.stringContaining('earlier backup'),
  })

  expect(await restore(`${first} -n gone --yes`)).toMatchObject({ code: 0 })

  await live.kubectl('get -n gone deployment/shop service/shop secret/db')
  expect(await restore('-n gone --yes')).toMatchObject({ code: 0 })
})
