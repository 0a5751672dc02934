import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { localHost } from '../../../src/base/exec/local.ts'
import { ownAuthentication } from '../../../src/control-plane/kubeadm/agent/settings/settings-draft.ts'
import { type ListedFile, listFiles } from '../../../src/control-plane/kubeadm/host/list-files.ts'
import { needsOf, planCopies } from '../../../src/control-plane/kubeadm/manifests/needed-files.ts'
import type { Manifests } from '../../../src/kube/kubeadm/static-pod.ts'
import { podWith, pristine, said } from './seen.ts'

/** By path: `folder`, `socket`, or a file's content. */
type Disk = Record<string, string>

function listed(content: string): ListedFile {
  const kind = content === 'folder' || content === 'socket' ? content : 'file'
  return {
    kind,
    digest: kind === 'file' ? content : '',
    sizeBytes: content === 'large' ? 1e7 : 1,
    references: [],
  }
}

function plan(pods: Manifests, first: Disk, next: Disk = {}, copied: string[] = []) {
  const needs = needsOf({ ...pristine, ...pods })
  const isWanted = (file: string) =>
    needs.wanted.some(({ path, isWhole }) => file === path || (isWhole && file.startsWith(`${path}/`)))
  const on = (name: string, disk: Disk) => ({
    name,
    files: new Map(
      Object.entries(disk).flatMap(([path, content]) => (isWanted(path) ? [[path, listed(content)]] : [])),
    ),
  })
  const { copies, problems } = planCopies(needs, on('a', first), on('b', next), copied)
  return { copies, refused: said(problems) }
}

const pki = '/etc/kubernetes/pki'
const apiserver = (flags: Record<string, string>, ...volumes: string[]) =>
  podWith('kube-apiserver', flags, ...volumes)

describe('a new master gets a file, unless it has another one there', () => {
  test.each<[string, Manifests, string]>([
    ['next to the keys', apiserver({ 'oidc-ca-file': `${pki}/oidc.crt` }), `${pki}/oidc.crt`],
    ["among the system's CAs", apiserver({ 'oidc-ca-file': '/etc/ssl/certs/o.pem' }), '/etc/ssl/certs/o.pem'],
    ['in a list', apiserver({ 'tls-sni-cert-key': `${pki}/s.crt,${pki}/s.key:x.test` }), `${pki}/s.key`],
    ['of etcd', podWith('etcd', { 'client-crl-file': `${pki}/etcd/crl` }), `${pki}/etcd/crl`],
    ['in a volume outside /etc', apiserver({}, '/srv/auth'), '/srv/auth/users'],
    ["in the scheduler's volume", podWith('kube-scheduler', {}, '/etc/s.yaml'), '/etc/s.yaml'],
    [
      'under another path in the pod',
      podWith('kube-controller-manager', { 'cloud-config': '/k/cloud' }, '/etc/kubernetes:/k'),
      '/etc/kubernetes/cloud',
    ],
    [
      'next to a log',
      apiserver({ 'audit-log-path': '/srv/a.log', 'audit-policy-file': '/srv/p' }, '/srv'),
      '/srv/p',
    ],
  ])('%s', (_, pods, path) => {
    const [first, other] = [{ [path]: 'x' }, { [path]: 'other' }]

    expect(plan(pods, first)).toEqual({ copies: [path], refused: '' })
    expect(plan(pods, first, first)).toEqual({ copies: [], refused: '' })
    expect(plan(pods, first, other).refused).toContain(`differ on b: ${path}.`)
    expect(plan(pods, first, other, [path]).copies).toEqual([path])
  })
})

test("a master's identity, its logs and its data stay, whatever is mounted", () => {
  const own = [
    '/etc/kubernetes/kubelet.conf',
    '/etc/kubernetes/manifests/etcd.yaml',
    `${pki}/apiserver.key`,
    `${pki}/etcd/peer.key`,
    '/etc/hosts',
    '/srv/a.log',
    '/var/lib/etcd/member/snap/db',
    '/registry',
  ]
  const pods = apiserver(
    { 'audit-log-path': '/srv/a.log', 'etcd-prefix': '/registry' },
    '/etc/kubernetes',
    '/etc/hosts',
    '/srv',
  )

  expect(plan(pods, Object.fromEntries(own.map((path) => [path, 'x'])))).toEqual({ copies: [], refused: '' })
})

test('a directory is copied only if kubelet would not create it', () => {
  const pods = apiserver({}, '/srv/a:/a:Directory', '/srv/b:/b:DirectoryOrCreate')

  expect(plan(pods, { '/srv/a': 'folder', '/srv/b': 'folder' }).copies).toEqual(['/srv/a'])
})

test('sockets and large volumes are refused', () => {
  const pods = apiserver({}, '/etc/kms')

  expect(plan(pods, { '/etc/kms/socket': 'socket' }).refused).toMatch(/^error.*sockets that are missing on b/)
  expect(plan(pods, { '/etc/kms/data': 'large' }).refused).toMatch(/^error.*over 8 MiB/)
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

  const listing = await listFiles(localHost(), wanted, [pki])

  expect(Object.fromEntries(listing)).toMatchObject({
    [volume]: { kind: 'folder' },
    [join(volume, "it's\n$(odd)")]: {
      digest: expect.stringMatching(/^[\da-f]{64}/),
      references: [`${pki}/hook.crt`],
    },
    [join(volume, 'link/file')]: { kind: 'file', digest: expect.stringMatching(/^e3b0c442/) },
  })
  expect(JSON.stringify([...listing])).not.toContain('hunter2')
})

describe("an administrator's file that a setting has replaced", () => {
  const naming = (path: string, ...volumes: string[]) =>
    apiserver({ 'authentication-config': path }, ...volumes)['kube-apiserver'] ?? ''

  test('is still needed', () => {
    const [before, after] = [
      naming('/etc/kubernetes/own.yaml', '/etc/kubernetes'),
      naming(`${pki}/made.json`),
    ]

    const { wanted } = needsOf({ 'kube-apiserver': after }, { 'kube-apiserver': { before, after } })

    expect(wanted.map(({ path }) => path)).toEqual(
      expect.arrayContaining(['/etc/kubernetes/own.yaml', `${pki}/made.json`]),
    )
  })

  test('must exist if oidc extends it', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'authentication-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const base = naming('/own/file', `${folder}:/own`)
    const record = { settings: { oidc: { issuerUrl: 'https://id', clientId: 'k' } }, texts: {} }

    await expect(ownAuthentication(base, record)).rejects.toThrow(`${folder}/file`)
    expect(await ownAuthentication(base, { settings: {}, texts: {} })).toBeUndefined()
    writeFileSync(`${folder}/file`, 'jwt: []')
    expect(await ownAuthentication(base, record)).toBe('jwt: []')
  })
})
