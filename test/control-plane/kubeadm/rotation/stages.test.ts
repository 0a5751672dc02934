import { createPublicKey, sign, verify } from 'node:crypto'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer } from 'node:tls'
import { describe, expect, test } from 'vitest'
import type { RotatedKeys } from '../../../../src/base/constants.ts'
import { keyHistoryFile } from '../../../../src/control-plane/kubeadm/host/paths.ts'
import {
  nodesAuthority,
  secretsKeyFile,
} from '../../../../src/control-plane/kubeadm/manifests/needed-files.ts'
import { podSettings } from '../../../../src/control-plane/kubeadm/manifests/pod-settings.ts'
import {
  keyHistoryIn,
  uuidOf,
  withCrossSigned,
} from '../../../../src/control-plane/kubeadm/pki/key-history.ts'
import { stages } from '../../../../src/control-plane/kubeadm/pki/rotation-record.ts'
import {
  asNewPod,
  authorityFiles,
  newRotationFiles,
  secretsKeysIn,
  tokenKeyFiles,
  withSigner,
} from '../../../../src/control-plane/kubeadm/pki/rotation-stages.ts'
import { snapshotKeyFile, snapshotKeyOf } from '../../../../src/control-plane/kubeadm/pki/snapshot-key.ts'
import { keyProblems } from '../../../../src/control-plane/kubeadm/rotation/key-problems.ts'
import { publishAuthority, reissue } from '../../../../src/control-plane/kubeadm/rotation/rotate.ts'
import { flagIn, parsePod } from '../../../../src/kube/kubeadm/static-pod.ts'
import {
  certificateInfo,
  certificatesIn,
  createAuthority,
  firstCertificate,
  isIssuedBy,
  issueCertificate,
  verifyPair,
} from '../../../../src/state/pki/certificates.ts'
import { authoritiesIn, parseKubeconfig } from '../../../../src/state/pki/kubeconfig.ts'
import { keyBlocksIn } from '../../../../src/state/pki/token-keys.ts'
import { manifest } from '../seen.ts'
import { hostNamed, kubeconfig, masterFiles } from './hosts.ts'

type Files = Record<string, string>

/** A master's files before a rotation, and after each of its stages. */
async function statesOf(keys: RotatedKeys, before = masterFiles): Promise<Files[]> {
  const files = await newRotationFiles(keys, new Map(Object.entries(before)))
  const states = [before]
  for (const stage of stages) states.push({ ...states.at(-1), ...files[stage] })
  return states
}

/** Masters that are at most one stage apart, in both directions. */
const neighbours = (states: Files[]): [Files, Files][] =>
  states.flatMap((one, at) =>
    states.slice(Math.max(0, at - 1), at + 2).map((other): [Files, Files] => [one, other]),
  )

const historyOf = (files: Files) => keyHistoryIn(files[keyHistoryFile])

describe('new CAs', async () => {
  const states = await statesOf('ca')
  const [first, , , last] = states
  const again = (await statesOf('ca', last))[3]

  /** As kubeadm does, with the first certificate of the file. */
  const issuedOn = (files: Files, base: string) =>
    issueCertificate(
      { certPem: firstCertificate(files[`${base}.crt`]), keyPem: files[`${base}.key`] },
      { commonName: 'x', dnsNames: ['kubernetes'], usages: 'both' },
    )

  const accepts = async (files: Files, other: Files, base: string): Promise<boolean> => {
    const { certPem } = await issuedOn(other, base)
    return certificatesIn(files[`${base}.crt`]).some((trusted) => isIssuedBy(certPem, trusted))
  }

  /** @returns why a client with these CAs refuses this master's apiserver */
  async function refusal(ca: string, master: Files): Promise<string | undefined> {
    const { certPem, keyPem } = await issuedOn(master, authorityFiles.ca)
    const server = createServer({ cert: withCrossSigned(certPem, historyOf(master)), key: keyPem })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const { port } = server.address() as AddressInfo
    const socket = connect({ host: '127.0.0.1', port, ca, servername: 'kubernetes' })
    const found = await once(socket, 'secureConnect').then(() => undefined, String)
    socket.destroy()
    server.close()
    return found
  }

  test.each(Object.values(authorityFiles))(
    '%s: neighbours accept each other, and at the end the old one is refused',
    async (base) => {
      for (const [one, other] of neighbours(states)) expect(await accepts(one, other, base)).toBe(true)
      for (const files of states) expect(verifyPair(files[`${base}.crt`], files[`${base}.key`])).toBe(true)
      expect(await accepts(last, first, base)).toBe(false)
    },
  )

  test('a pod that knows only the first CA accepts the apiservers, also after two rotations', async () => {
    for (const master of [last, again]) {
      expect(await refusal(first[nodesAuthority], master)).toBeUndefined()
      expect(await refusal(master[nodesAuthority], master)).toBeUndefined()
    }
    expect(await refusal(last[nodesAuthority], again)).toBeUndefined()
    expect(await refusal(first[nodesAuthority], { ...last, [keyHistoryFile]: undefined })).toBeDefined()
  })

  test('the controller-manager always signs with one CA, whose key it has', () => {
    const before = manifest('kube-controller-manager')
    let text = before
    for (const [at, stage] of stages.entries()) {
      text = withSigner(text, stage)
      const fileOf = (flag: string) =>
        states[at + 1][flagIn({ 'kube-controller-manager': text }, 'kube-controller-manager', flag)]

      expect(certificatesIn(fileOf('cluster-signing-cert-file'))).toHaveLength(1)
      expect(verifyPair(fileOf('cluster-signing-cert-file'), fileOf('cluster-signing-key-file'))).toBe(true)
    }
    expect(text).toBe(before)
  })

  test('the UUID stays, and every master opens the snapshots of every other', () => {
    const all = [...states, again]

    expect(new Set(all.map((files) => uuidOf(historyOf(files), files[nodesAuthority]))).size).toBe(1)
    for (const files of all.slice(1))
      for (const other of states)
        expect(historyOf(files).snapshotKeys).toContainEqual(snapshotKeyOf(other[snapshotKeyFile]))
    expect(historyOf(again).snapshotKeys).toHaveLength(3)
  })
})

test('neighbours accept each other’s tokens, and at the end those of the old key are refused', async () => {
  const data = Buffer.from('token')
  const accepts = (files: Files, other: Files): boolean =>
    keyBlocksIn(files[tokenKeyFiles.public]).some((pem) =>
      verify('sha256', data, createPublicKey(pem), sign('sha256', data, other[tokenKeyFiles.private])),
    )

  const states = await statesOf('service-account-key')

  expect(neighbours(states).every(([one, other]) => accepts(one, other))).toBe(true)
  expect(accepts(states[3], states[0])).toBe(false)
})

test('neighbours read each other’s Secrets, and former keys stay for reading', async () => {
  const keysOf = (files: Files) => secretsKeysIn(files[secretsKeyFile]).keys

  const states = await statesOf('secrets-key')
  const again = keysOf((await statesOf('secrets-key', states[3]))[3])

  for (const [one, other] of neighbours(states)) expect(keysOf(one)).toContainEqual(keysOf(other)[0])
  expect(again.slice(1)).toEqual([keysOf(states[3])[0], keysOf(states[0])[0]])
  expect(new Set(again.map(({ secret }) => secret)).size).toBe(3)
})

test('a restarted component is a new pod with the same settings', () => {
  const before = manifest('etcd')

  const [one, other] = [asNewPod(before, new Date(0)), asNewPod(asNewPod(before, new Date(0)), new Date(1))]

  expect(parsePod(one)).not.toEqual(parsePod(other))
  expect(parsePod(other)).toMatchObject(parsePod(before))
  expect(podSettings(other, 'etcd')).toEqual(podSettings(before, 'etcd'))
})

test('a kubelet’s certificate keeps its names and its lifetime, and gets a new key', async () => {
  const [old, next] = await Promise.all([createAuthority('old'), createAuthority('next')])
  const names = { commonName: 'system:node:a', organizations: ['system:nodes'], dnsNames: ['a'] }
  const former = await issueCertificate(old, {
    ...names,
    ipAddresses: ['10.0.0.1', 'fd00::1'],
    usages: 'server',
    days: 1000,
  })

  const pem = await reissue(former.keyPem + former.certPem, next, 'server')

  const { ipAddresses, notAfter } = certificateInfo(former.certPem)
  expect(certificateInfo(pem)).toMatchObject({ ...names, ipAddresses })
  expect(Math.abs(certificateInfo(pem).notAfter.getTime() - notAfter.getTime())).toBeLessThan(60_000)
  expect([isIssuedBy(pem, next.certPem), verifyPair(pem, pem), verifyPair(pem, former.keyPem)]).toEqual([
    true,
    true,
    false,
  ])
})

test('cluster-info gets the new CA once, and keeps its server', async () => {
  const { certPem } = await createAuthority('next')
  const patches = [{ data: { kubeconfig } }]
  const api = {
    tryGet: async () => patches.at(-1),
    patch: async (_, change) => patches.push(change),
  } as never

  await publishAuthority(api, certPem, { isForeign: true })
  await publishAuthority(api, certPem, { isForeign: true })

  expect(patches).toHaveLength(2)
  expect(parseKubeconfig(patches[1].data.kubeconfig, '')).toEqual({
    ...parseKubeconfig(kubeconfig, ''),
    ca: certPem,
  })
})

test.each([
  ['kubernetes', false],
  ['shop-ca', false],
  ['shop-ca', true],
])("cluster-info loses the old CA %s, and keeps a company's (other lineage: %s)", async (name, isForeign) => {
  const [old, company] = await Promise.all([name, 'company'].map((one) => createAuthority(one)))
  const present = { ...masterFiles, [nodesAuthority]: old.certPem, [`${authorityFiles.ca}.key`]: old.keyPem }
  const { trust, retire } = await newRotationFiles('ca', new Map(Object.entries(present)))
  const { crossSignedPem } = keyHistoryIn(trust[keyHistoryFile])
  const cluster = { 'certificate-authority-data': btoa(old.certPem + company.certPem) }
  const patches = [{ data: { kubeconfig: JSON.stringify({ clusters: [{ name: '', cluster }] }) } }]
  const api = {
    tryGet: async () => patches.at(-1),
    patch: async (_, change) => patches.push(change),
  } as never

  await publishAuthority(api, retire[nodesAuthority], { crossSignedPem, isForeign })
  await publishAuthority(api, retire[nodesAuthority], { crossSignedPem, isForeign })

  expect(patches).toHaveLength(2)
  expect(authoritiesIn(patches[1].data.kubeconfig)).toBe(retire[nodesAuthority] + company.certPem)
})

describe('a cluster that was restored from a mid-rotation backup', () => {
  const refusals = (keys: RotatedKeys, files: Files): string[] => {
    const host = hostNamed('A')
    for (const [path, text] of Object.entries(files))
      if (text !== masterFiles[path]) host.texts.set(path, text)
    return keyProblems(keys, [host], []).flatMap(({ message }) => (/multiple/.test(message) ? message : []))
  }

  test('can rotate its CAs, unless someone has added another', async () => {
    const [, trusting, signing] = await statesOf('ca')
    const { certPem } = await createAuthority('other')
    const [first] = certificatesIn(trusting[nodesAuthority])

    for (const restored of [trusting, signing]) {
      expect(refusals('ca', restored)).toEqual([])
      const [, , , retired] = await statesOf('ca', restored)
      expect(certificatesIn(retired[nodesAuthority])).toHaveLength(1)
    }
    expect(refusals('ca', { ...trusting, [nodesAuthority]: first + certPem })).toContain(
      `A: ${nodesAuthority} contains multiple CAs`,
    )
  })

  test('accepts the tokens of both keys until the next rotation retires them', async () => {
    const [, ...halfway] = (await statesOf('service-account-key')).slice(0, 3)

    for (const restored of halfway) {
      expect(refusals('service-account-key', restored)).toEqual([])
      const states = await statesOf('service-account-key', restored)
      const [before, ...after] = states.map((files) => keyBlocksIn(files[tokenKeyFiles.public]))
      expect(after.map((keys) => before.filter((key) => keys.includes(key)).length)).toEqual([2, 2, 0])
    }
  })
})
