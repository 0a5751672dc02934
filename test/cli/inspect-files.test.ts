import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { stringifyKubernetesYaml as yaml } from '../../src/base/kubernetes-yaml.ts'
import { type TestCli, testCli } from './support.ts'

/** `inspect --from` reads each file that it is given, or its verdict is unknown and names the file. */

let cli: TestCli
beforeEach(() => {
  cli = testCli()
})
afterEach(() => cli.remove())

const ready = { type: 'Ready', status: 'True' }
const node = (name: string, lastHeartbeatTime = '2021-06-01T10:00:00Z', uid = name) => ({
  apiVersion: 'v1',
  kind: 'Node',
  metadata: { name, uid },
  status: { conditions: [{ ...ready, lastHeartbeatTime }], nodeInfo: { kubeletVersion: 'v1.21.1-eks-1' } },
})
const pod = (namespace: string, app: string, nodeName: string, more = {}) => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: {
    namespace,
    name: `${app}-${nodeName}`,
    uid: app + nodeName,
    labels: { 'k8s-app': app },
    ...more,
  },
  spec: { nodeName, containers: [{ name: 'main' }] },
  status: { conditions: [ready], phase: 'Running' },
})
const service = { namespace: 'shop', name: 'gate' }
const webhook = (name: string, failurePolicy: string) => ({
  apiVersion: 'admissionregistration.k8s.io/v1',
  kind: 'ValidatingWebhookConfiguration',
  metadata: { name, uid: name },
  webhooks: [
    {
      name,
      failurePolicy,
      rules: [{ apiGroups: ['*'], resources: ['*'], operations: ['*'] }],
      clientConfig: { service },
    },
  ],
})
const json = (value: unknown) => `${JSON.stringify(value, null, 2)}\n`
const list = (items: object[], metadata = {}) => json({ apiVersion: 'v1', items, kind: 'List', metadata })
const dns = ['a', 'b'].map((name) => pod('kube-system', 'kube-dns', name))
const nodes = list([node('a'), node('b')])
const rest = {
  'nodes.json': nodes,
  'pods.json': list([...dns, pod('shop', 'gate', 'a')]),
  'services.json': list([{ kind: 'Service', metadata: service, spec: { selector: { 'k8s-app': 'gate' } } }]),
  'audit.json': list([webhook('audit', 'Ignore')]),
}
/** Only this file shows that the cluster depends on node `a`. */
const gate = { 'gate.json': list([webhook('gate', 'Fail')]) }
const under = (folder: string, files: object) =>
  Object.fromEntries(Object.entries(files).map(([name, text]) => [`${folder}/${name}`, text]))
const zip = 'python3 -m zipfile -c'

/** Inspects the files as a directory and as a tar archive, after a shell command has changed them. */
async function inspectBoth(files: Record<string, string>, change = '') {
  for (const [name, text] of Object.entries(under('dump', files))) {
    mkdirSync(dirname(join(cli.cwd, name)), { recursive: true })
    writeFileSync(join(cli.cwd, name), text)
  }
  execFileSync('sh', ['-ec', `cd dump; ${change}\ntar -czf ../dump.tgz .`], { cwd: cli.cwd })
  const results = []
  for (const from of ['dump', 'dump.tgz']) {
    const { code, out, err } = await cli.run(['inspect', '--from', from, '--assume-complete', '--no-zones'])
    results.push({ code, worker: /any worker (\w+)/.exec(out)?.[1], said: out + err })
  }
  return results
}
const both = (result: object) => [expect.objectContaining(result), expect.objectContaining(result)]

test.each([
  'gzip gate.json',
  'xz gate.json',
  'gzip gate.json; gzip -c gate.json.gz >gate.twice; rm gate.json.gz',
  'tar -czf inner.tgz gate.json; rm gate.json',
  `${zip} inner.zip gate.json; tar -cf outer.tar inner.zip; rm gate.json inner.zip`,
  ...['gate', 'gate.txt', 'gate.log', 'GATE.JSON', '.gate.json', 'gate.json.bak'].map(
    (name) => `mv gate.json ${name}`,
  ),
  'mkdir .hidden; mv gate.json .hidden/blob; ln -s .hidden/blob one; ln -s one gate.json; ln -s . self',
  'ln gate.json again.json; cp gate.json copy.json',
  'iconv -t UTF-16 gate.json >gate; rm gate.json',
  String.raw`{ printf '\376\377'; iconv -t UTF-16BE gate.json; } >gate; rm gate.json`,
  String.raw`{ printf '\357\273\277'; cat gate.json; } >gate; rm gate.json`,
  '{ echo [; cat gate.json; echo ]; } >slurped.json; rm gate.json',
])('the file is read after: %s', async (change) => {
  const results = await inspectBoth({ ...rest, ...gate }, change)

  expect(results).toEqual(both({ code: 3, worker: 'NO', said: expect.not.stringContaining('dump lacks') }))
})

test.each([
  ': >gate.json',
  'iconv -t UTF-16BE gate.json >gate.txt; rm gate.json',
  'rm gate.json; : >gate.txt',
  'echo "Error from server (Forbidden): no" >gate.json',
  'rm gate.json; echo "Unable to connect to the server: EOF" >gate.txt',
  'rm gate.json; echo "sh: 1: kubectl: not found" >gate.out',
  'echo "sudo: a password is required" >gate.json',
  `echo '{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","code":403}' >gate.json`,
  '{ cat audit.json; echo "Error from server (Forbidden): no"; } >gate.json',
  'echo "Warning: deprecated" >gate.json',
  '{ echo "Warning: deprecated"; head -c 200 gate.json; } >cut; mv cut gate.json',
  'head -c 8 gate.json >gate.txt; rm gate.json',
  'echo "apiVersion: v1" >gate.yaml; rm gate.json',
  '{ cat audit.json; sed "s/^/> /" gate.json; } >gate.txt; rm gate.json',
  `{ echo '{"result":'; cat gate.json; echo }; } >gate.txt; rm gate.json`,
  String.raw`printf 'NAME   WEBHOOKS   AGE\ngate   1   2d\n' >gate.txt; rm gate.json`,
  'gzip -c gate.json | head -c 90 >gate.json.gz; rm gate.json',
  '{ gzip -c audit.json; cat gate.json; } >gate.gz; rm gate.json',
  '{ tar -c audit.json; tar -c gate.json; } >gate.tar; rm gate.json',
  'echo BZh9 >gate.json.bz2; rm gate.json',
  String.raw`printf '7z\274\257\047\034\000\004' >gate.7z; rm gate.json`,
  'for i in 1 2 3 4 5 6 7 8 9; do tar -cf next gate.json; mv next gate.json; done',
  'mv gate.json ..; ln -s ../gate.json .',
  'rm gate.json; ln -s gone gate.json',
  'rm gate.json; ln -s gate.json gate.json',
  'rm gate.json; mkfifo gate.json',
  `echo '{"items":[],"kind":"List","metadata":{"continue":"x"}}' >gate.json`,
])('the verdict is unknown, and names the file, after: %s', async (change) => {
  const results = await inspectBoth({ ...rest, ...gate }, change)

  expect(results).toEqual(both({ code: 5, worker: 'unknown', said: expect.stringMatching(/lacks.*gate\./) }))
})

test('every file that was not read is named', async () => {
  const names = Array.from({ length: 9 }, (_, index) => `empty-${index}.json`)

  for (const { said } of await inspectBoth(rest, `touch ${names.join(' ')}`))
    for (const name of names) expect(said).toContain(name)
})

const log = `E0601 error: failed\n${json(node('logged'))}{"kind":`

test.each<[string, Record<string, string>, string?]>([
  [
    'cluster-info dump',
    { ...rest, 'shop/gate-a/logs.txt': log, 'shop/other/logs.txt': '', 'shop/events.json': list([]) },
  ],
  [
    'must-gather',
    {
      ...under('image/cluster-scoped-resources/core', rest),
      'image/namespaces/shop/pods/gate-a/gate-a.yaml': yaml(pod('shop', 'gate', 'a')),
      'image/namespaces/shop/pods/gate-a/main/main/logs/current.log': json(node('logged')),
      'image/namespaces/shop/pods/gate-a/main/main/logs/previous.log': '',
      'image/etcd_info/alarm_list.json': '',
      'image/monitoring/rules.stderr': 'error: unable to upgrade connection',
      'image/insights-data/config/node/a.json': json(node('a', '2021-05-01T10:00:00Z')),
      'image/audit_logs/audit.log.gz': 'cut',
      'event-filter.html': '<script>data = {"apiVersion": "v1", "items": []}</script>',
      timestamp: '2021-06-01 10:00:00 +0000 UTC\n',
    },
  ],
  [
    'troubleshoot.sh',
    {
      ...under('cluster-resources', { ...rest, 'leases.json': 'null', 'pvs-errors.json': '["forbidden"]' }),
      'cluster-resources/pods/logs/shop/gate-a/main.log': log,
      'host-collectors/run-host/mount.txt': '',
      'analysis.json': '[]',
    },
    'ln -s cluster-resources/pods/logs/shop/gate-a/main.log gate.log',
  ],
  [
    "Holdfast's bundle",
    {
      ...rest,
      'kubernetes/system-pods.json': json(dns),
      'machines/a/failed-units.txt': '',
      'validate.json': json({ error: 'failed' }),
      'missing.txt': '',
    },
  ],
  [
    'a folder with notes',
    {
      ...rest,
      'README.md': '# Dump\n\nnote: taken on Monday: before the upgrade\n- see: the ticket\n',
      'version.json': json({ major: '1' }),
      'kubelet.log': log,
      '.DS_Store': '\0\0\0\x01Bud1',
      '__MACOSX/._nodes.json': '\0\x05\x16\x07',
    },
  ],
])('the logs and other files of %s leave the verdict alone', async (_, files, change) => {
  expect(await inspectBoth(files, change)).toEqual(both({ code: 0, worker: 'yes' }))
})

test('a damaged file of API objects counts in a bundle too', async () => {
  const files = under('cluster-resources', { ...rest, 'gate.json': '' })

  expect(await inspectBoth(files)).toEqual(both({ code: 5, said: expect.stringContaining('gate.json') }))
})

const web = (on: string) => pod('shop', 'web', on)

test.each<[string, Record<string, string>, Record<string, string>]>([
  [
    'two days',
    { 'nodes.json': nodes },
    { 'nodes.json': list([node('a', '2021-06-02T10:00:00Z'), node('b')]) },
  ],
  ['two clusters', { 'nodes.json': nodes }, { 'nodes.json': list([node('a', undefined, 'x'), node('b')]) }],
  ['two versions', { ...rest, ...gate }, { 'more.json': list([webhook('gate', 'Ignore')]) }],
  ['a moved pod', { 'all.json': nodes + list([...dns, web('a')]) }, { 'p.json': list([...dns, web('b')]) }],
  [
    'a moved pod in a file of its own',
    { 'nodes.json': nodes, 'shop/web-a.json': json(web('a')) },
    { 'nodes.json': nodes, 'shop/web-b.json': json(web('b')) },
  ],
])('dumps of %s are refused, with both files', async (_, one, other) => {
  const results = await inspectBoth({ ...under('one', one), ...under('other', other) })

  expect(results).toEqual(both({ code: 2, said: expect.stringMatching(/one\/.*other\/|other\/.*one\//) }))
})

test.each(['a', 'z'])('of a listed object and its own file %s, the newer counts', async (name) => {
  const version = (resourceVersion: string, policy: string) => ({
    ...webhook('gate', policy),
    metadata: { name: 'gate', uid: 'gate', resourceVersion },
  })
  const files = { 'gate.json': list([version('9', 'Ignore')]), [`${name}.json`]: json(version('10', 'Fail')) }

  expect(await inspectBoth({ ...rest, ...files })).toEqual(both({ code: 3 }))
})

test.each(['a', 'z'])('the manifest %s does not replace the object in the cluster', async (name) => {
  const manifest = yaml({ ...webhook('gate', 'Ignore'), metadata: { name: 'gate' } })

  expect(await inspectBoth({ ...rest, ...gate, [`${name}.yaml`]: manifest })).toEqual(both({ code: 3 }))
})
