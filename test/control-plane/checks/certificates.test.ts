import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { createServer } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { localHost } from '../../../src/base/exec/local.ts'
import { runProbes, textOf } from '../../../src/base/exec/probes.ts'
import { certificatesAreValid } from '../../../src/control-plane/checks/certificates.ts'
import { endpointsOf, handshake } from '../../../src/control-plane/checks/machines/endpoints.ts'
import {
  filesInUse,
  printPublicParts,
  publicPartsIn,
} from '../../../src/control-plane/checks/machines/files.ts'
import {
  embeddedIn,
  type MachineFacts,
  parseCertificates,
  readMachine,
} from '../../../src/control-plane/checks/machines/read.ts'
import { componentsRespond } from '../../../src/control-plane/checks/processes.ts'
import { statusOf } from '../../../src/control-plane/checks/verdict.ts'
import { webhookPaths } from '../../../src/kube/api/admission.ts'
import { kubeletPaths } from '../../../src/kube/kubeadm/paths.ts'
import {
  createAuthority,
  crossSign,
  issueCertificate,
  signAgain,
} from '../../../src/state/pki/certificates.ts'
import { podWith, pristine } from '../kubeadm/seen.ts'
import { contextOf, healthy } from './support.ts'

const dayMs = 86_400_000
const ca = await createAuthority('kubernetes')
const leaf = async (days: number, organizations: string[] = []) =>
  (await issueCertificate(ca, { commonName: 'a', organizations, usages: 'both', days })).certPem
const [fresh, old, ofKubelet] = await Promise.all([leaf(365), leaf(10), leaf(10, ['system:nodes'])])
const oldCa = await signAgain(ca.certPem, ca, { lastsMs: 10 * dayMs })
const formerCa = await createAuthority('former', { years: 0.01 })
const crossSigned = await crossSign(formerCa, ca.certPem)

const file = (where: string, ...pems: string[]) => ({ where, certificates: parseCertificates(pems.join('')) })
const served = (where: string, ...pems: string[]) => ({ ...file(where, ...pems), isServed: true })

const machineWith = (more: Partial<MachineFacts>): MachineFacts => ({
  ...{ name: 'master-a-1', nowMs: Date.now(), manifests: {}, kubeconfigUsers: [], silent: [], suspended: [] },
  controllers: ['kube-controller-manager', 'kube-scheduler'].map((name) => ({
    name,
    isHealthy: true,
    ageMs: dayMs,
  })),
  ...more,
  sources: [file('ca.crt', ca.certPem), file('apiserver.crt', fresh), ...(more.sources ?? [])],
})

const contextWith = (more: Partial<MachineFacts>, unchecked: string[] = [], observed = healthy()) => ({
  ...contextOf(observed),
  survey: async () => ({ machines: [machineWith(more)], unchecked }),
})

const scheduler = (startedAgoMs: number) => [
  {
    name: 'kube-scheduler',
    file: 'scheduler.conf',
    certificate: new X509Certificate(fresh),
    changedMs: Date.now(),
    startedMs: Date.now() - startedAgoMs,
  },
]
const signsForTenDays = podWith('kube-controller-manager', { 'cluster-signing-duration': '240h0m0s' })

test.each<[string, Partial<MachineFacts>, string, RegExp]>([
  ['nothing expires', {}, 'passed', /2 certificates expires in 365 d/],
  [
    'a kubeconfig has an old one',
    { sources: [file('admin.conf', old)] },
    'failed',
    /admin.conf expires in 10 d/,
  ],
  ['a CA is old', { sources: [file('etcd/ca.crt', oldCa)] }, 'failed', /etcd\/ca.crt expires .*rotate-ca/],
  [
    'a server has not loaded its renewed file',
    { sources: [served('kubelet', old)] },
    'failed',
    /that kubelet presents/,
  ],
  [
    'kubelet serves a certificate from the cluster, and has left its self-signed one behind',
    { sources: [file(kubeletPaths.selfSigned, old), served('kubelet', await leaf(365, ['system:nodes']))] },
    'passed',
    /./,
  ],
  [
    'kubelet would load an old certificate at its next start',
    { sources: [file(kubeletPaths.selfSigned, old), served('kubelet', fresh)] },
    'failed',
    /kubelet.crt expires/,
  ],
  ['a file is damaged', { sources: [file('peer.crt')] }, 'failed', /peer.crt has no readable/],
  ['the clock is behind', { nowMs: Date.now() - dayMs }, 'failed', /not valid yet/],
  ['a controller started before the renewal', { kubeconfigUsers: scheduler(dayMs) }, 'failed', /Restart it/],
  ['a controller started after it', { kubeconfigUsers: scheduler(0) }, 'passed', /./],
  [
    'kubelet has not renewed its own',
    { sources: [file('kubelet-client-current.pem', ofKubelet)] },
    'failed',
    /10 d/,
  ],
  [
    'kubelets get short-lived ones',
    { manifests: signsForTenDays, sources: [file('kubelet-client-current.pem', ofKubelet)] },
    'passed',
    /./,
  ],
  [
    'a bundle keeps replaced CAs',
    { sources: [file('bundle', oldCa, formerCa.certPem, ca.certPem)] },
    'passed',
    /./,
  ],
  [
    'a chain keeps a cross-signed CA',
    { sources: [served('kube-apiserver', fresh, crossSigned)] },
    'passed',
    /./,
  ],
  ['a server does not respond', { silent: ['kubelet'] }, 'not-checked', /kubelet/],
])('certificates: %s', async (_, more, status, reason) => {
  const found = await certificatesAreValid.run(contextWith(more))

  expect([statusOf(found), found.reason]).toEqual([status, expect.stringMatching(reason)])
})

test('an unread machine is not checked, and the CA of a webhook counts', async () => {
  const observed = healthy()
  const run = () => certificatesAreValid.run(contextWith({}, ['b is down'], observed))
  expect(await run()).toMatchObject({ note: 'not-checked', reason: 'not checked: b is down' })

  const caBundle = Buffer.from((await createAuthority('hook', { years: -0.000_001 })).certPem).toString(
    'base64',
  )
  observed.objects[webhookPaths[0]] = [{ webhooks: [{ name: 'policy', clientConfig: { caBundle } }] }]

  expect(await run()).toEqual({ ok: false, reason: 'the CA of webhook policy has expired' })
})

test("the CA of a CRD's conversion webhook counts, except in a quick check", async () => {
  const observed = healthy()
  const caBundle = btoa((await createAuthority('hook', { years: -0.000_001 })).certPem)
  observed.objects['/apis/apiextensions.k8s.io/v1/customresourcedefinitions'] = [
    { metadata: { name: 'plain.example.com' }, spec: { conversion: { strategy: 'None' } } },
    {
      metadata: { name: 'shops.example.com' },
      spec: { conversion: { webhook: { clientConfig: { caBundle } } } },
    },
  ]
  const context = contextWith({}, [], observed)

  expect(await certificatesAreValid.run(context)).toEqual({
    ok: false,
    reason: 'the CA of the conversion webhook of shops.example.com has expired',
  })
  expect(await certificatesAreValid.run({ ...context, isQuick: true })).toMatchObject({ ok: true })
})

test('a machine without ps is not taken for one without suspended processes', async () => {
  const run = ([shell, flag, script, name, ...probes], options) =>
    localHost().run(
      [
        shell,
        flag,
        script,
        name,
        ...probes.map((one) => (/^(ps|date) /.test(one) ? one.replace(/^ps/, 'no-ps') : 'true')),
      ],
      options,
    )

  await expect(readMachine({ run }, { name: 'a', address: '127.0.0.1' })).rejects.toThrow('install procps')
})

test('the files in use follow flags and references, and leave out keys and an unused serving certificate', () => {
  const flags = {
    'etcd-certfile': '/ssl/client.pem',
    'etcd-keyfile': '/ssl/client-key.pem',
    'audit-webhook-config-file': '/ssl/audit.yaml',
  }
  const setup = {
    manifests: { ...pristine, ...podWith('kube-apiserver', flags, '/etc/ssl/etcd:/ssl') },
    kubeletFlags: [],
  }
  const read = new Map([
    ['/etc/ssl/etcd/audit.yaml', { text: 'client-certificate: audit.crt\n' }],
    ['/var/lib/kubelet/config.yaml', { text: 'serverTLSBootstrap: true\n' }],
  ])

  const paths = filesInUse(setup, read).map(({ path }) => path)

  expect(paths).toEqual(
    expect.arrayContaining([
      ...['/etc/ssl/etcd/client.pem', '/etc/ssl/etcd/audit.crt', '/etc/kubernetes/pki/front-proxy-ca.crt'],
      ...['/etc/kubernetes/kubelet.conf', '/var/lib/kubelet/pki/kubelet-server-current.pem'],
    ]),
  )
  expect(paths.filter((path) => /key|kubelet\.crt/.test(path))).toEqual([])
})

test('certificates leave a machine, whether embedded, indented or beside a key, and keys do not', async () => {
  const folder = mkdtempSync(`${tmpdir()}/hf-certificates-`)
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const base64 = (text: string): string => Buffer.from(text).toString('base64')
  const parts = [
    `    client-certificate-data: ${base64(old)}\n    client-key-data: ${base64(ca.keyPem)}\n    token: sesame`,
    `  # client-certificate-data: ${base64(fresh)}`,
    JSON.stringify({ 'certificate-authority-data': base64(oldCa), pem: fresh + ca.keyPem }),
    `${ca.certPem}${ca.keyPem}`.replaceAll(/^/gm, '  '),
  ]
  writeFileSync(`${folder}/file`, parts.join('\n'))

  const answers = await runProbes(localHost(), { files: printPublicParts(`${folder}/file`) })

  const text = publicPartsIn(textOf(answers, 'files')).get(`${folder}/file`)?.text ?? ''
  const found = [
    embeddedIn(text, 'client-certificate'),
    embeddedIn(text, 'certificate-authority'),
    parseCertificates(text),
  ]
  expect(found.flat(2).map(String)).toEqual(parseCertificates(old + oldCa + fresh + ca.certPem).map(String))
  for (const secret of ['PRIVATE', 'sesame', base64(ca.keyPem), ca.keyPem.split('\n')[2]])
    expect(text).not.toContain(secret)
})

test('each file keeps its own certificates, whatever its neighbors contain', async () => {
  const folder = mkdtempSync(`${tmpdir()}/hf-certificates-`)
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const files = {
    'cut short': '-----BEGIN CERTIFICATE-----\nMII',
    'only-end': 'secret\n-----END CERTIFICATE-----\n',
    empty: '',
    comment: '# tlsCertFile: /secret',
    odd: Buffer.from(`\0\xff\n-#\n${folder}/empty\n-#1 secret\n${old.trim()}`, 'latin1'),
    'last-#-ü': fresh,
  }
  for (const [name, content] of Object.entries(files)) writeFileSync(`${folder}/${name}`, content)
  const paths = ['missing', '.', ...Object.keys(files)].map((name) => `'${folder}/${name}'`)

  const output = textOf(await runProbes(localHost(), { files: printPublicParts(paths.join(' ')) }), 'files')

  const found = [...publicPartsIn(output)]
  expect(found.map(([path]) => path)).toEqual(Object.keys(files).map((name) => `${folder}/${name}`))
  expect(found.map(([, { text }]) => text.trim())).toEqual(['', '', '', '', old.trim(), fresh.trim()])
  expect(Math.abs(found[0][1].changedSeconds - Date.now() / 1000)).toBeLessThan(600)
  expect(output).not.toContain('secret')
})

test("a master's servers include each member of an external etcd", () => {
  const manifests = podWith('kube-apiserver', { 'etcd-servers': 'https://e1:2379,https://e2:2379' })

  const names = endpointsOf(manifests, '10.0.0.1', false).map(({ name }) => name)

  expect(names).toEqual(
    expect.arrayContaining(['kubelet', 'kube-apiserver', 'etcd at e1:2379', 'etcd at e2:2379']),
  )
})

test('a handshake gets the certificate that a server holds in memory', async () => {
  const { certPem: cert, keyPem: key } = await issueCertificate(ca, { commonName: 'live', usages: 'server' })
  const server = createServer({ cert, key }, (socket) => socket.on('error', () => {}).resume()).listen(
    0,
    '127.0.0.1',
  )
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const addresses = [`127.0.0.1:${(server.address() as AddressInfo).port}`]

  const answers = await runProbes(localHost(), {
    live: handshake({ name: 'live', addresses, serverName: 'kubernetes' }),
  })

  expect(parseCertificates(textOf(answers, 'live')).map(({ subject }) => subject)).toEqual(['CN=live'])
})

const withScheduler = (isHealthy: boolean | undefined, ageMs = dayMs) => ({
  controllers: [
    { name: 'kube-controller-manager', isHealthy: true, ageMs },
    { name: 'kube-scheduler', isHealthy, ageMs },
  ],
})

test.each<[string, Partial<MachineFacts>, string]>([
  ['all respond', {}, 'passed'],
  ['a standby scheduler does not', withScheduler(false), 'failed'],
  ['its manifest has only just changed', withScheduler(false, 1_000), 'not-checked'],
  ['it cannot be probed', withScheduler(undefined), 'not-checked'],
  ['no controller has a manifest', { controllers: [] }, 'failed'],
  [
    'the agent is suspended',
    { suspended: [{ name: 'node', cgroup: '0::/system.slice/holdfast-agent.service' }] },
    'failed',
  ],
  [
    "a user's editor is suspended",
    { suspended: [{ name: 'vim', cgroup: '0::/user.slice/session-1.scope' }] },
    'passed',
  ],
])('processes: %s', async (_, more, status) => {
  expect(statusOf(await componentsRespond.run(contextWith(more)))).toBe(status)
})
