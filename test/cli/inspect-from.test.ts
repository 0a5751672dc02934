import { execFileSync } from 'node:child_process'
import { Resolver } from 'node:dns/promises'
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { Socket } from 'node:net'
import { dirname, join } from 'node:path'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { stringifyKubernetesYaml } from '../../src/base/kubernetes-yaml.ts'
import { dumpCommand } from '../../src/features/inspect/dump/contents.ts'
import { documentReader } from '../../src/features/inspect/dump/documents.ts'
import { bundledNode, bundledPod } from '../../src/operations/support/bundle.ts'
import { clusterOf } from '../features/inspect/clusters.ts'
import { type TestCli, testCli } from './support.ts'

let cli: TestCli
beforeEach(() => {
  cli = testCli()
})
afterEach(() => {
  vi.restoreAllMocks()
  return cli.remove()
})

const at = '2021-06-01T10:00:00Z'
const conditions = [{ type: 'Ready', status: 'True', lastHeartbeatTime: at }]
const nodes = ['a', 'b', 'c'].map((zone) => ({
  metadata: {
    name: `w-${zone}`,
    labels: { 'topology.kubernetes.io/zone': zone, 'kubernetes.io/hostname': `w-${zone}` },
  },
  status: {
    allocatable: { cpu: '4', memory: '8Gi', pods: '110' },
    conditions,
    nodeInfo: { kubeletVersion: 'v1.21.1-eks-1' },
  },
}))
const pod = (namespace: string, app: string, nodeName: string) => ({
  metadata: {
    namespace,
    name: `${app}-${nodeName}`,
    labels: { 'k8s-app': app },
    annotations: { note: 'a "}]\\\n---\nkind: Secret\n- é' },
    ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: app, controller: true }],
  },
  spec: { nodeName, containers: [{ name: 'main' }] },
  status: { conditions, phase: 'Running' },
})
const dns = ['w-a', 'w-b'].map((node) => pod('kube-system', 'kube-dns', node))
const web = pod('shop', 'web', 'w-c')
const as = (kind: string, some: object[]) => some.map((one) => ({ apiVersion: 'v1', kind, ...one }))
const all = [...as('Node', nodes), ...as('Pod', [...dns, web])]
const list = (items: object[], kind = '') => ({ apiVersion: 'v1', items, kind: `${kind}List`, metadata: {} })
const json = (value: unknown) => `${JSON.stringify(value, null, 4)}\n`
const yaml = (value: unknown) => stringifyKubernetesYaml(value, { indentSeq: false })
const marker = (word: string) => `==== ${word} logs for container main of pod kube-system/dns ====\n`
const logs = `${marker('START')}${json(as('Node', [{ ...nodes[0], metadata: { name: 'logged' } }]))}---\n{"no newline${marker('END')}`
const stream = (print: typeof json, separator = '') =>
  [print(list(nodes, 'Node')), print(list(dns, 'Pod')) + logs, print(list([web], 'Pod')) + logs].join(
    separator,
  )

type Files = string | Buffer | Record<string, string>

function write(name: string, content: Files): void {
  const path = join(cli.cwd, name)
  mkdirSync(dirname(path), { recursive: true })
  if (typeof content === 'string' || Buffer.isBuffer(content)) writeFileSync(path, content)
  else for (const [file, text] of Object.entries(content)) write(join(name, file), text)
}

async function inspect(content: Files, ...words: string[]) {
  write('dump', content)
  const { code, out, err } = await cli.run(['inspect', '--from', 'dump', '-o', 'json', ...words], {
    uid: 1000,
  })
  const report = JSON.parse(out || '{}')
  const lacks = report.findings
    ?.flatMap(({ check, evidence }) => (check === 'access' ? evidence : []))
    .join('\n')
  return { code, report, lacks, said: out + err }
}

test.each<[string, Files]>([
  ['kubectl get -o json', json(list(all))],
  ['kubectl get -o yaml', yaml(list(all))],
  ['YAML with indented lists', stringifyKubernetesYaml(list(all))],
  ['YAML documents', all.map(yaml).join('---\n')],
  ['appended YAML', yaml(list(nodes, 'Node')) + yaml(list([...dns, web], 'Pod'))],
  ['JSON lines', all.map((one) => JSON.stringify(one)).join('\n')],
  ["PowerShell's UTF-16", Buffer.from(`\ufeff${yaml(list(all)).replaceAll('\n', '\r\n')}`, 'utf16le')],
  ['a copy of a terminal', `$ kubectl get\nWarning: deprecated\n${yaml(list(all))}$ exit`],
  ['cluster-info dump', stream(json)],
  ['cluster-info dump -o yaml', stream(yaml, '---\n')],
  [
    'a bundle with other files',
    {
      'nodes.json': json(nodes),
      'pods/kube-system.json': json(list(dns, 'Pod')),
      'namespaces/shop/core/pods.yaml': `---\n${yaml(list([web], 'Pod'))}`,
      'namespaces/shop/pods/web/web.yaml': yaml(as('Pod', [web])[0]),
      'longhorn.yaml': yaml({ apiVersion: 'longhorn.io/v1', kind: 'Node', metadata: { name: 'w-a' } }),
      'errors.json': '["forbidden"]',
      'other.json': '{"version": 1}',
    },
  ],
])('reads %s, and judges it at its own time', async (_, content) => {
  const { code, report } = await inspect(content, '--assume-complete')

  expect(report).toMatchObject({
    at,
    survives: { worker: 'yes', master: 'provider', zone: 'yes' },
    nodes: [{ runs: ['CoreDNS'] }, { runs: ['CoreDNS'] }, { runs: [] }],
  })
  expect(report.findings.filter(({ severity }) => severity !== 'note')).toEqual([])
  expect(code).toBe(0)
})

test('missing kinds and namespaces are unknown', async () => {
  const { code, report, lacks } = await inspect({
    'nodes.json': json(list(nodes, 'Node')),
    'kube-system/pods.json': json(list(dns, 'Pod')),
    'default/pods.json': json(list([], 'Pod')),
  })

  expect([code, report.survives.worker]).toEqual([5, 'unknown'])
  for (const part of ['webhooks', 'default and kube-system']) expect(lacks).toContain(part)
})

test('pods on a missing Node are not taken to be down', async () => {
  const { code, lacks } = await inspect(json(list(all.slice(1))))

  expect([code, lacks]).toEqual([5, expect.stringContaining('w-a')])
})

test('a list that spans namespaces has all of them', async () => {
  expect((await inspect(json(list(all)))).lacks).not.toContain('other namespaces')
})

test("without EndpointSlices, a webhook's pods are found by its Service", async () => {
  const service = { namespace: 'shop', name: 'web' }
  const rules = [{ apiGroups: ['*'], resources: ['*'], operations: ['*'] }]
  const webhooks = [{ name: 'policy', rules, clientConfig: { service } }]
  const more = [
    { kind: 'Service', metadata: service, spec: { selector: web.metadata.labels } },
    { kind: 'ValidatingWebhookConfiguration', metadata: { name: 'policy' }, webhooks },
  ]

  const { report } = await inspect(json(list([...all, ...more])), '--assume-complete')

  expect(report.findings[0]).toMatchObject({ check: 'webhook', nodes: ['w-c'] })
})

test.each([json, yaml])('a truncated dump neither passes nor fails (%#)', async (print) => {
  const text = print(list(all))
  const codes = new Set()

  for (let length = 0; length < text.lastIndexOf('List'); length += 131)
    codes.add((await inspect(text.slice(0, length), '--assume-complete')).code)

  expect([...codes]).toEqual([2, 5])
})

test('a dump that ends in a log is partial', async () => {
  expect((await inspect(stream(json).slice(0, -80), '--assume-complete')).lacks).toContain('truncated')
})

const kubernetes = (uid: string) =>
  as('Service', [{ metadata: { namespace: 'default', name: 'kubernetes', uid } }])

test.each<[string, Files, RegExp]>([
  ['a table', 'NAME   STATUS\nw-a    Ready\n', /no Kubernetes Nodes/],
  ['a kubeconfig', 'apiVersion: v1\nkind: Config\nusers: []\n', /no Kubernetes Nodes/],
  ['binary data', Buffer.alloc(200_000, 0x81), /no Kubernetes Nodes/],
  ['a bzip2 archive', Buffer.from('BZh9'), /bzip2 archive/],
  ['a truncated zip archive', Buffer.from('504b0304', 'hex'), /truncated/],
  ['a huge object', `metadata: ${'x'.repeat(5e6)}`, /too large/],
  ['an invalid Node', json(as('Node', [{ metadata: { name: 7 } }])), /invalid Node/],
  ['two clusters', json([...all, ...kubernetes('1'), ...kubernetes('2')]), /several clusters/],
])('rejects %s', async (_, content, message) => {
  expect(await inspect(content)).toMatchObject({ code: 2, said: expect.stringMatching(message) })
})

test('uses no network, DNS or kubeconfig, and follows no links', async () => {
  const { objects } = clusterOf({ cluster: 'kubeadm', endpoint: 'api.shop.invalid' })
  const maps = Object.entries(objects).flatMap(([path, one]) => {
    const [, namespace, name] = /namespaces\/(.*)\/configmaps\/(.*)/.exec(path) ?? []
    return name ? [{ ...one, kind: 'ConfigMap', metadata: { namespace, name } }] : []
  })
  const calls = [
    vi.spyOn(Resolver.prototype, 'resolve4').mockResolvedValue([]),
    vi.spyOn(Socket.prototype, 'connect').mockReturnThis(),
  ]
  write('.', { '.kube/config': '{broken', 'outside.json': json(all), 'dump/maps.json': json(maps) })
  symlinkSync(cli.cwd, join(cli.cwd, 'dump/link'))

  const { report, said } = await inspect({
    'all.json': json(objects['/api/v1/nodes']) + json(objects['/api/v1/pods']),
  })

  expect(said).toContain('api.shop.invalid')
  expect(report.nodes).toHaveLength(5)
  for (const call of calls) expect(call).not.toHaveBeenCalled()
})

test('a long line of JSON may be split anywhere', () => {
  const items = Array.from({ length: 20 }, () => ({ text: '\\"}'.repeat(3_000) }))
  const text = JSON.stringify(list(items))

  for (let size = 66_000; size < 66_006; size++) {
    const found: unknown[] = []
    const reader = documentReader({
      wants: () => true,
      item: (one) => found.push(one),
      end() {},
      fail: expect.fail,
      skip: expect.fail,
    })
    for (let from = 0; from < text.length; from += size) reader.push(text.slice(from, from + size))
    reader.end()

    expect(found).toEqual(items)
  }
})

test('the documented command dumps everything that an inspection reads', () => {
  expect(readFileSync(join(import.meta.dirname, '../../docs/inspect.md'), 'utf8')).toContain(dumpCommand)
})

test.each([
  ['kubeadm', undefined, 'unknown', 5],
  ['holdfast-seats', undefined, 'unknown', 5],
  ['kubeadm', 'master-1:a worker-1:a worker-2:b', 'no', 3],
] as const)("reads Holdfast's own bundle, which has no flags (%#)", async (cluster, nodes, master, code) => {
  const { objects } = clusterOf({ cluster, nodes })
  const pods = json((objects['/api/v1/pods'] as never[]).map(bundledPod))

  const result = await inspect({
    'kubernetes/nodes.json': json((objects['/api/v1/nodes'] as never[]).map(bundledNode)),
    'kubernetes/system-pods.json': pods,
  })

  expect(pods).not.toContain('--')
  expect(result.report.findings.filter(({ severity }) => severity === 'warning')).toEqual([])
  expect(result).toMatchObject({ code, report: { survives: { master } } })
})

test("Holdfast's bundle keeps no field that may hold a secret", () => {
  const secret = 'hunter2'
  const metadata = { name: 'one', annotations: { secret }, managedFields: [{ secret }] }
  const containers = [{ command: [secret], args: [secret], env: [{ secret }], livenessProbe: { secret } }]
  const spec = { containers, initContainers: containers, volumes: [{ secret }] }

  expect(json([bundledPod({ metadata, spec } as never), bundledNode({ metadata } as never)])).not.toContain(
    secret,
  )
})

test.each([
  ['nothing', 'yes'],
  ['openshift-dns', 'unknown'],
])('a must-gather that lacks %s gives %s, but never covers all applications', async (omitted, master) => {
  const { objects } = clusterOf({ cluster: 'openshift', dns: [] })
  const pods = Map.groupBy(objects['/api/v1/pods'] as (typeof web)[], ({ metadata }) => metadata.namespace)
  pods.delete(omitted)
  const kinds = ['APIService', 'MutatingWebhookConfiguration', 'ValidatingWebhookConfiguration']

  const { report } = await inspect({
    'nodes.json': json(objects['/api/v1/nodes']),
    'cluster.json': json(kinds.map((kind) => ({ kind, metadata: { name: 'one' } }))),
    ...Object.fromEntries([...pods].map(([name, some]) => [`${name}/pods.yaml`, yaml(list(some, 'Pod'))])),
  })

  expect(report.survives.master).toBe(master)
  expect(report.applications.unseen).toContain('pods')
})

test("a vcluster's control plane is not run by the provider of its host's nodes", async () => {
  const annotations = { 'vcluster.loft.sh/managed-labels': '' }
  const synced = nodes.map((node) => ({ ...node, metadata: { ...node.metadata, annotations } }))

  const { report } = await inspect(json([...synced, ...dns]), '--assume-complete')

  expect(report).toMatchObject({ distribution: 'vcluster', survives: { master: 'unknown' } })
})

test.each([json, yaml])('null lists and maps in a dump count as absent (%#)', async (print) => {
  const nulls = {
    metadata: { labels: null, annotations: null, ownerReferences: null },
    spec: { taints: null, tolerations: null, volumes: null, initContainers: null, nodeSelector: null },
    status: { addresses: null, images: [{ names: null }], containerStatuses: null },
  }
  const plain = [...all, ...as('Pod', [{ ...web, metadata: { namespace: 'shop', name: 'bare' } }])]
  const withNulls = plain.map((one) => ({
    ...one,
    ...Object.fromEntries(Object.entries(nulls).map(([part, fields]) => [part, { ...fields, ...one[part] }])),
  }))

  const [expected, actual] = [await inspect(print(list(plain))), await inspect(print(list(withNulls)))]

  expect(expected.report.nodes).toHaveLength(3)
  expect(actual).toEqual(expected)
})

test('reads archives without writing or following anything, and reports a truncated one', async () => {
  write('bundle', {
    'nodes.json': json(list(nodes, 'Node')),
    'pods/all.yaml': yaml(list([...dns, web], 'Pod')),
    'a.log': 'x'.repeat(1e6),
  })
  write('outside.json', json(as('Node', [{ ...nodes[0], metadata: { name: 'outside' } }])))
  symlinkSync(join(cli.cwd, 'outside.json'), join(cli.cwd, 'bundle/link.json'))
  const tar = (...flags: string[]) =>
    execFileSync('tar', ['-cP', '--transform=s,^,../,S', ...flags, 'nodes.json', 'pods', 'a.log'], {
      cwd: join(cli.cwd, 'bundle'),
      maxBuffer: 1e7,
    })
  const expected = await inspect(json(list(all)), '--assume-complete')
  const files = readdirSync(cli.cwd)

  for (const archive of [tar(), tar('-z'), tar('-J'), zstdCompressSync(tar()), gzipSync(json(list(all)))])
    expect(await inspect(archive, '--assume-complete')).toEqual(expected)

  const linked = await inspect(tar('link.json'), '--assume-complete')
  expect(linked).toMatchObject({ code: 5, lacks: expect.stringMatching(/link.json: it is a link/) })
  expect(JSON.stringify(linked.report)).not.toContain('"outside"')
  expect(readdirSync(cli.cwd)).toEqual(files)
  expect((await inspect(tar('-z').subarray(0, -300), '--assume-complete')).code).toBe(5)
})

test('reads a zip archive, and notices a changed byte in it', async () => {
  write('bundle', {
    'nodes.json': json(list(nodes, 'Node')),
    'pods/all.json': json(list([...dns, web], 'Pod')),
  })
  const zip = (method: string) => {
    const script = `import zipfile
with zipfile.ZipFile('bundle.zip', 'w', zipfile.${method}) as archive:
  for name in ['bundle', 'bundle/nodes.json', 'bundle/pods/all.json']: archive.write(name)`
    execFileSync('python3', ['-c', script], { cwd: cli.cwd })
    return readFileSync(join(cli.cwd, 'bundle.zip'))
  }
  const expected = await inspect(json(list(all)), '--assume-complete')

  expect(await inspect(zip('ZIP_DEFLATED'), '--assume-complete')).toEqual(expected)

  const changed = zip('ZIP_STORED')
  changed.write('Z', changed.indexOf('web-w-c'))
  const { code, lacks } = await inspect(changed, '--assume-complete')
  expect(code).toBe(5)
  expect(lacks).toMatch(/all.json.* it is damaged/)
})

test("Sonobuoy's query log tells an empty list from one that was not read", async () => {
  const namespaces = ['kube-system', 'shop', 'default'].map((name) => ({ metadata: { name } }))
  const files = {
    'resources/cluster/core_v1_nodes.json': json(list(nodes, 'Node')),
    'resources/cluster/core_v1_namespaces.json': json(list(namespaces, 'Namespace')),
    'resources/ns/kube-system/core_v1_pods.json': json(list(dns, 'Pod')),
    'resources/ns/shop/core_v1_pods.json': json(list([web], 'Pod')),
  }
  const unseenWith = async (error: object | null) => {
    const log = json([{ queryobj: 'pods', namespace: 'default', time: '3ms', error }])
    return (await inspect({ ...files, 'meta/query-time.json': log })).report.applications.unseen
  }

  expect(await unseenWith(null)).not.toContain('pods')
  expect(await unseenWith({ ErrStatus: { code: 403 } })).toContain('pods')
})

test('the first of two zstd frames is not taken for the whole dump', async () => {
  const frames = [all, as('Pod', [pod('shop', 'latter', 'w-a')])].map((one) =>
    zstdCompressSync(json(list(one))),
  )

  const whole = await inspect(Buffer.concat(frames), '--assume-complete')
  const cut = await inspect(Buffer.concat(frames).subarray(0, -9), '--assume-complete')

  expect(whole.said).toContain('latter')
  expect(whole.code).toBe(0)
  expect(cut.said).toContain('unexpected end')
  expect(cut.code).not.toBe(0)
})

test('an entry that cannot be read does not hide the rest of its archive', async () => {
  write('inner/a.json', gzipSync('{}').subarray(0, 12))
  write('inner/b.json', json(list(all)))

  const { code, lacks } = await inspect(
    execFileSync('tar', ['-c', 'inner/a.json', 'inner/b.json'], { cwd: cli.cwd }),
  )

  expect(code).toBe(5)
  expect(lacks).toMatch(/a.json: unexpected end/)
})

test('an archive inside a dump is read, whatever its name', async () => {
  const more = as('Pod', [pod('shop', 'more', 'w-a')])
  const expected = await inspect(json(list([...all, ...more])), '--assume-complete')
  write('inner', { 'pods.json': json(list(more)) })
  rmSync(join(cli.cwd, 'dump'))
  write('dump/more.json', execFileSync('tar', ['-c', 'inner'], { cwd: cli.cwd }))

  expect(await inspect({ 'all.json': json(list(all)) }, '--assume-complete')).toEqual(expected)
})

test('a dump in two encodings is partial', async () => {
  const wide = Buffer.from(`\ufeff${json(list(all))}`, 'utf16le')

  expect((await inspect(wide, '--assume-complete')).code).toBe(0)
  expect(
    (await inspect(Buffer.concat([wide, Buffer.from(json(list([web], 'Pod')))]), '--assume-complete')).code,
  ).toBe(5)
})

test('a manifest is ignored, and a pod on an unlisted Node is set aside', async () => {
  const manifest = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'sketch' },
    spec: { replicas: 1 },
    status: {},
  }
  write('dump', json(list([...all, manifest, ...as('Pod', [pod('shop', 'late', 'w-new')])])))

  const { applications } = JSON.parse((await cli.run(['inspect', '--from', 'dump', '-o', 'json'])).out)

  expect(applications.atRisk.map(({ name }) => name)).toEqual(['shop/web'])
})
