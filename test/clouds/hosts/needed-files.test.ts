import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { ClusterConfiguration } from '../../../src/clouds/hosts/cluster-configuration.ts'
import { type ListedFile, listFilesWithReferences } from '../../../src/clouds/hosts/list-files.ts'
import {
  copiedVolumes,
  fileProblems,
  neededPaths,
  volumeProblems,
} from '../../../src/clouds/hosts/needed-files.ts'
import { hardened } from '../../../src/controlplane/kubeadm-config.ts'
import { localHost } from '../../../src/hosts/local.ts'
import { configurationWith, said } from './seen.ts'

/** Flags, and volumes as `HOST_PATH[:MOUNT_PATH[:TYPE]]`. */
const settings = (flags: Record<string, string>, ...volumes: string[]) => ({
  extraArgs: Object.entries(flags).map(([name, value]) => ({ name, value })),
  extraVolumes: volumes.map((volume) => {
    const [hostPath = '', mountPath = hostPath, pathType] = volume.split(':')
    return { name: 'x', hostPath, mountPath, ...(pathType ? { pathType } : {}) }
  }),
})

/** By path: `folder`, `socket`, `-> TARGET` for a link to a folder, or a file's content. */
type Disk = Record<string, string>

function listed(content: string): ListedFile {
  if (content.startsWith('-> '))
    return { kind: 'folder', digest: '', target: content.slice(3), references: [] }
  const kind = content === 'folder' || content === 'socket' ? content : 'file'
  return { kind, digest: kind === 'file' ? content : '', references: [] }
}

function check(more: Partial<ClusterConfiguration>, first: Disk, next: Disk = {}, getsCopies = true): string {
  const configuration = configurationWith(more)
  const wanted = neededPaths(configuration)
  const isWanted = (file: string) =>
    wanted.some(({ path, isWhole }) => file === path || (isWhole && file.startsWith(`${path}/`)))
  const on = (name: string, disk: Disk) => ({
    name,
    files: new Map(
      Object.entries(disk).flatMap(([path, content]) => (isWanted(path) ? [[path, listed(content)]] : [])),
    ),
  })
  return said(fileProblems(configuration, on('a', first), on('b', next), getsCopies))
}

const pki = '/etc/kubernetes/pki'

describe('a file that is not copied must be there', () => {
  test.each<[string, Partial<ClusterConfiguration>, string]>([
    ['next to the keys', { apiServer: settings({ 'oidc-ca-file': `${pki}/oidc.crt` }) }, `${pki}/oidc.crt`],
    [
      "among the system's CAs",
      { apiServer: settings({ 'oidc-ca-file': '/etc/ssl/certs/o.pem' }) },
      '/etc/ssl/certs/o.pem',
    ],
    [
      'in a list',
      { apiServer: settings({ 'tls-sni-cert-key': `${pki}/s.crt,${pki}/s.key:x.test` }) },
      `${pki}/s.key`,
    ],
    ['of etcd', { etcd: { local: settings({ 'client-crl-file': `${pki}/etcd/crl` }) } }, `${pki}/etcd/crl`],
    ['in a volume outside /etc', { apiServer: settings({}, '/srv/auth') }, '/srv/auth/users'],
    ["in the scheduler's volume", { scheduler: settings({}, '/etc/s.yaml') }, '/etc/s.yaml'],
    [
      'under another path in the pod',
      { controllerManager: settings({ 'cloud-config': '/k/cloud' }, '/etc/kubernetes:/k') },
      '/etc/kubernetes/cloud',
    ],
    [
      'next to a log',
      { apiServer: settings({ 'audit-log-path': '/srv/a.log', 'audit-policy-file': '/srv/p' }, '/srv') },
      '/srv/p',
    ],
  ])('%s', (_, configuration, path) => {
    const refusal = new RegExp(`^error nodes.b: .*on b: ${path}\\. Copy`)

    expect(check(configuration, { [path]: 'x' })).toMatch(refusal)
    expect(check(configuration, { [path]: 'x' }, { [path]: 'other' })).toMatch(refusal)
    expect(check(configuration, { [path]: 'x' }, { [path]: 'x' })).toBe('')
  })

  test('a socket, a folder that kubelet does not create, and what is behind a link', () => {
    const apiServer = settings({}, '/etc/kms', '/srv/logs:/logs:Directory', '/etc/link')
    const first = {
      '/etc/kms/socket': 'socket',
      '/srv/logs': 'folder',
      '/etc/link': '-> /srv/x',
      '/etc/link/f': 'x',
    }

    expect(check({ apiServer }, first)).toMatch(
      /b: \/etc\/kms\/socket, \/etc\/link\/f, \/srv\/logs\..*listens/,
    )
  })

  test('a log that is a volume of its own, unless kubelet creates it', () => {
    const log = (type: string) => ({
      apiServer: settings({ 'audit-log-path': '/log' }, `/var/log/audit:/log:${type}`),
    })
    const first = { '/var/log/audit': 'lines' }

    expect(check(log('File'), first)).toMatch(/b: \/var\/log\/audit/)
    expect(check(log('File'), first, { '/var/log/audit': '' })).toBe('')
    expect(check(log('FileOrCreate'), first)).toBe('')
  })

  test('a host that was prepared earlier gets no more copies', () => {
    expect(check({ apiServer: settings({}, '/etc/x') }, { '/etc/x/f': 'x' }, {}, false)).toMatch(
      /\/etc\/x\/f/,
    )
  })
})

test('a copy must not meet another file', () => {
  const apiServer = settings({}, '/etc/ssl')

  expect(check({ apiServer }, { '/etc/ssl/key': 'of a' }, { '/etc/ssl/key': 'of b' })).toMatch(
    /conflict.*\/etc\/ssl\/key/,
  )
  expect(check({ apiServer }, { '/etc/ssl/key': 'same' }, { '/etc/ssl/key': 'same' })).toBe('')
})

describe('nothing is missing', () => {
  test('in a cluster that Holdfast created', () => {
    const first = {
      '/etc/kubernetes/apiserver': 'folder',
      '/etc/kubernetes/apiserver/encryption.json': 'key',
      '/var/log/kubernetes': 'folder',
      '/var/log/kubernetes/audit.log': 'lines',
    }

    expect(check({ apiServer: hardened.apiServer }, first)).toBe('')
  })

  test("for kubeadm's own files, the host's own, and values that only look like paths", () => {
    const flags = {
      'kubelet-certificate-authority': `${pki}/ca.crt`,
      'etcd-prefix': '/registry',
      'tls-cert-file': `${pki}/apiserver.crt`,
    }
    const first = {
      [`${pki}/ca.crt`]: 'x',
      [`${pki}/apiserver.crt`]: 'x',
      '/registry': 'x',
      '/etc/hosts': 'of a',
    }
    const apiServer = settings(flags, '/etc/hosts')

    expect(check({ apiServer }, first, { '/etc/hosts': 'of b' })).toBe('')
    expect(copiedVolumes(configurationWith({ apiServer }))).toEqual([])
  })

  test('if logs were copied before an interruption', () => {
    const apiServer = settings({ 'audit-log-path': '/etc/a/audit.log' }, '/etc/a')
    const logs = (text: string) => ({
      '/etc/a/audit.log': text,
      '/etc/a/audit-2026-01-02T03-04-05.000.log': text,
    })

    expect(check({ apiServer }, logs('longer'), logs('long'))).toBe('')
    expect(check({ apiServer }, logs('longer'), {}, false)).toBe('')
  })
})

test.each<[string, boolean]>([
  ['/etc/kubernetes', true],
  ['/etc//kubernetes/pki/', true],
  [`${pki}/etcd`, true],
  ['/etc/kubernetes/manifests', true],
  ['/etc/kubernetes/admin.conf', true],
  ['/etc/kubernetes/audit', false],
  [`${pki}/oidc`, false],
])("the volume %s has the master's identity: %s", (path, isRefused) => {
  expect(volumeProblems(configurationWith({ apiServer: settings({}, path) }))).toHaveLength(isRefused ? 1 : 0)
})

test('lists files with any name, follows links, and reports paths but no other content', async () => {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'hf-files-')))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const [volume, outside] = [join(folder, 'a volume'), join(folder, 'outside')]
  for (const path of [volume, outside]) mkdirSync(path)
  writeFileSync(join(volume, "it's\n$(odd)"), `secret: hunter2\nca: "${pki}/hook.crt"\n# ${pki}/old.crt\n`)
  writeFileSync(join(outside, 'file'), '')
  symlinkSync(outside, join(volume, 'link'))
  const wanted = [volume, join(folder, 'missing')].map((path) => ({ path, isWhole: true }))

  const listing = await listFilesWithReferences(localHost(), wanted)

  expect(Object.fromEntries(listing)).toEqual({
    [volume]: { kind: 'folder', digest: '', references: [] },
    [join(volume, "it's\n$(odd)")]: {
      kind: 'file',
      digest: expect.stringMatching(/^[\da-f]{64}/),
      references: [`${pki}/hook.crt`],
    },
    [join(volume, 'link')]: { kind: 'folder', digest: '', target: outside, references: [] },
    [outside]: { kind: 'folder', digest: '', references: [] },
    [join(outside, 'file')]: { kind: 'file', digest: expect.stringMatching(/^e3b0c442/), references: [] },
  })
})
