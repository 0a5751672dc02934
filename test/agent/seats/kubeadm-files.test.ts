import { X509Certificate } from 'node:crypto'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, beforeEach, describe, expect, test } from 'vitest'
import {
  datedFiles,
  expiryOfKubeconfig,
  isComplete,
  removeHalfWritten,
  replaceDue,
} from '../../../src/agent/seats/kubeadm-files.ts'
import { decideRenewal } from '../../../src/core/repair/renewal.ts'
import {
  type CertificatePair,
  createAuthority,
  issueCertificate,
} from '../../../src/state/pki/certificates.ts'
import { redated } from '../../e2e/support/redate.ts'

let ca: CertificatePair
let other: CertificatePair
let first: CertificatePair
let second: CertificatePair
let root: string

beforeAll(async () => {
  ;[ca, other] = await Promise.all([createAuthority('kubernetes'), createAuthority('other')])
  const request = { commonName: 'kube-apiserver', usages: 'server' } as const
  ;[first, second] = await Promise.all([issueCertificate(ca, request), issueCertificate(ca, request)])
})

const kubeconfigOf = (user: object): string =>
  JSON.stringify({
    'current-context': 'x',
    contexts: [{ name: 'x', context: { cluster: 'x', user: 'x' } }],
    clusters: [{ name: 'x', cluster: { server: 'https://127.0.0.1:6443' } }],
    users: [{ name: 'x', user }],
  })

const kubeconfig = ({ certPem, keyPem }: CertificatePair): string => {
  const data = (pem: string) => Buffer.from(pem).toString('base64')
  const user = { 'client-certificate-data': data(certPem), 'client-key-data': data(keyPem) }
  return kubeconfigOf(user)
}

const write = (name: string, text: string) => writeFileSync(join(root, name), text)

const writePair = (name: string, { certPem, keyPem }: CertificatePair) => {
  write(`pki/${name}.crt`, certPem)
  write(`pki/${name}.key`, keyPem)
}

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'hf-kubeadm-'))
  mkdirSync(join(root, 'pki'))
  writePair('ca', ca)
  writePair('front-proxy-ca', other)
  writePair('apiserver', first)
  writePair('apiserver-kubelet-client', second)
  write('admin.conf', kubeconfig(first))
})

test('a renewal that fails halfway puts the previous files back, and one that works leaves none', async () => {
  const files = () => readdirSync(root, { recursive: true }).sort()
  const [before, later] = [files(), Number.MAX_SAFE_INTEGER]

  const failing = replaceDue(root, later, async () => {
    write('pki/apiserver.key', second.keyPem)
    throw new Error('no space')
  })

  await expect(failing).rejects.toThrow('no space')
  expect(files()).toEqual(before)
  expect(readFileSync(join(root, 'pki/apiserver.key'), 'utf8')).toBe(first.keyPem)
  await replaceDue(root, later, async () => write('admin.conf', kubeconfig(second)))
  expect(files()).toEqual(before.filter((name) => !name.includes('apiserver')))
})

describe('before kubeadm runs', () => {
  test('what is whole stays, and what is missing is no matter', async () => {
    expect(await removeHalfWritten(root)).toEqual([])
    expect(readdirSync(join(root, 'pki'))).toHaveLength(8)
  })

  test('one that is not valid yet goes, unless the clock also precedes the CA', async () => {
    const dayMs = 86_400_000
    write('pki/apiserver.crt', await redated(first.certPem, ca.keyPem, 30))

    expect(await removeHalfWritten(root, Date.now() - 10 * dayMs)).toEqual([])
    expect(decideRenewal(await datedFiles(root), Date.now()).renewal.names).toContain('pki/apiserver.crt')
    expect(await removeHalfWritten(root)).toEqual(['pki/apiserver.crt', 'pki/apiserver.key'])
  })

  test.each([
    ['a key without its certificate', () => writeFileSync(join(root, 'pki/apiserver.crt'), '')],
    ['a certificate cut off', () => write('pki/apiserver.crt', first.certPem.slice(0, 200))],
    ['the key of another issue', () => write('pki/apiserver.key', second.keyPem)],
    ['a certificate of another authority', () => writePair('ca', other)],
  ])('%s goes, with its other half', async (_what, spoil) => {
    spoil()
    const removed = await removeHalfWritten(root)
    expect(removed).toEqual(expect.arrayContaining(['pki/apiserver.crt', 'pki/apiserver.key']))
    expect(readdirSync(join(root, 'pki'))).not.toContain('apiserver.key')
    expect(readdirSync(join(root, 'pki'))).toContain('ca.key')
  })

  test.each([
    ['empty', ''],
    ['cut off', 'apiVersion: v1\nusers:\n- name: x\n  user: {client-cert'],
    ['without its last lines', 'apiVersion: v1\nclusters: []\n'],
  ])('a kubeconfig that is %s goes', async (_what, text) => {
    write('controller-manager.conf', text)
    expect(await removeHalfWritten(root)).toEqual(['controller-manager.conf'])
    expect(readdirSync(root)).toEqual(expect.arrayContaining(['admin.conf', 'pki']))
  })

  test('a kubeconfig stays if its certificate cannot be read, and is removed if that is missing', async () => {
    const pem = join(root, 'kubelet.pem')
    write('kubelet.conf', kubeconfigOf({ 'client-certificate': pem, 'client-key': pem }))
    mkdirSync(pem)

    await expect(removeHalfWritten(root)).rejects.toMatchObject({ code: 'EISDIR' })
    expect(readdirSync(root)).toContain('kubelet.conf')

    rmSync(pem, { recursive: true })
    expect(await removeHalfWritten(root)).toEqual(['kubelet.conf'])
  })

  test('kubelet’s, whose certificate is in a file beside it, is looked at too', async () => {
    const pem = join(root, 'kubelet.pem')
    const user = { 'client-certificate': pem, 'client-key': pem }
    write('kubelet.conf', kubeconfigOf(user))
    write('kubelet.pem', first.certPem + first.keyPem)
    expect(await removeHalfWritten(root)).toEqual([])
    write('kubelet.pem', first.certPem + second.keyPem)
    expect(await removeHalfWritten(root)).toEqual(['kubelet.conf'])
  })

  test('all is there but super-admin.conf, which a master does without', async () => {
    writePair('front-proxy-client', first)
    for (const name of ['kubelet.conf', 'controller-manager.conf', 'scheduler.conf']) write(name, '{}')
    expect(await isComplete(root)).toBe(true)
    rmSync(join(root, 'scheduler.conf'))
    expect(await isComplete(root)).toBe(false)
  })

  test('what runs out within 90 days is made again', async () => {
    const inTenMonths = Date.now() + 300 * 24 * 3600 * 1000
    expect(await removeHalfWritten(root, inTenMonths)).toEqual(
      expect.arrayContaining(['pki/apiserver.crt', 'pki/apiserver-kubelet-client.crt', 'admin.conf']),
    )
  })
})

test('when a kubeconfig’s certificate runs out', async () => {
  const notAfter = new X509Certificate(first.certPem).validToDate
  expect(await expiryOfKubeconfig(join(root, 'admin.conf'))).toBe(notAfter.toISOString())

  write('admin.conf', '{}')
  await expect(expiryOfKubeconfig(join(root, 'admin.conf'))).rejects.toThrow(
    /admin.conf contains no certificate/,
  )
})
