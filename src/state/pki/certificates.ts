import { createPrivateKey, randomBytes, webcrypto, X509Certificate } from 'node:crypto'
import { tryCall } from '../../base/errors.ts'

/** A certificate and its key, in PEM. */
export interface CertificatePair {
  certPem: string
  /** PKCS#8. */
  keyPem: string
}

export interface CertificateRequest {
  commonName: string
  organizations?: readonly string[]
  dnsNames?: readonly string[]
  ipAddresses?: readonly string[]
  /** etcd servers need `both`, because the JSON gateway calls the server with the server's own certificate. */
  usages: 'client' | 'server' | 'both'
  /** Default 365. Never longer than the CA's own validity. */
  days?: number
}

const dayMs = 24 * 60 * 60 * 1000
/** Certificates are backdated to tolerate clock skew. */
const backdateMs = 5 * 60 * 1000
const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const

/** Loading the library takes 45 ms and 15 MB, so only processes that create certificates load it. */
async function loadX509() {
  await import('reflect-metadata')
  return import('@peculiar/x509')
}

/** Creates a self-signed CA (ECDSA P-256). */
export async function createAuthority(
  commonName: string,
  options: { years?: number } = {},
): Promise<CertificatePair> {
  const x509 = await loadX509()
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
  const now = Date.now()
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: newSerial(),
    name: [{ CN: [commonName] }],
    notBefore: new Date(now - backdateMs),
    notAfter: new Date(now + (options.years ?? 10) * 365 * dayMs),
    signingAlgorithm: algorithm,
    keys,
    extensions: await authorityExtensions(x509, keys.publicKey),
  })
  return { certPem: pem(certificate.toString('pem')), keyPem: await exportKey(keys.privateKey) }
}

/** Creates a key and a certificate signed by `authority`. */
export async function issueCertificate(
  authority: CertificatePair,
  request: CertificateRequest,
): Promise<CertificatePair> {
  const x509 = await loadX509()
  const issuer = new x509.X509Certificate(authority.certPem)
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
  const now = Date.now()
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: newSerial(),
    subject: [
      ...(request.organizations ?? []).map((organization) => ({ O: [organization] })),
      { CN: [request.commonName] },
    ],
    issuer: issuer.subjectName,
    notBefore: new Date(now - backdateMs),
    notAfter: new Date(Math.min(now + (request.days ?? 365) * dayMs, issuer.notAfter.getTime())),
    signingAlgorithm: algorithm,
    publicKey: keys.publicKey,
    signingKey: await importKey(authority),
    extensions: extensionsFor(x509, request, issuer),
  })
  return { certPem: pem(certificate.toString('pem')), keyPem: await exportKey(keys.privateKey) }
}

/** Cross-signs another CA's certificate with `authority`, which may have an RSA key. */
export async function crossSign(authority: CertificatePair, certPem: string): Promise<string> {
  const x509 = await loadX509()
  const issuer = new x509.X509Certificate(authority.certPem)
  const subject = new x509.X509Certificate(certPem)
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: newSerial(),
    subject: subject.subjectName.toJSON(),
    issuer: issuer.subjectName,
    notBefore: subject.notBefore,
    notAfter: new Date(Math.min(subject.notAfter.getTime(), issuer.notAfter.getTime())),
    signingAlgorithm: algorithm,
    publicKey: subject.publicKey,
    signingKey: await importKey(authority),
    extensions: [...(await authorityExtensions(x509, subject.publicKey)), ...issuerId(x509, issuer)],
  })
  return pem(certificate.toString('pem'))
}

/**
 * Signs a certificate again with its key, subject and extensions, so that everything that it has signed stays valid.
 * @param lastsMs from now. Default: it keeps its dates.
 */
export async function signAgain(
  certPem: string,
  authority: CertificatePair,
  { lastsMs, mapAddress }: { lastsMs?: number; mapAddress?: (address: string) => string },
): Promise<string> {
  const x509 = await loadX509()
  const old = new x509.X509Certificate(certPem)
  const extensions = old.extensions.map((extension) =>
    mapAddress && extension instanceof x509.SubjectAlternativeNameExtension
      ? new x509.SubjectAlternativeNameExtension(
          extension.names
            .toJSON()
            .map((name) => (name.type === 'ip' ? { ...name, value: mapAddress(name.value) } : name)),
          extension.critical,
        )
      : extension,
  )
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: newSerial(),
    subject: old.subjectName,
    issuer: old.issuerName,
    notBefore: lastsMs ? new Date(Date.now() - backdateMs) : old.notBefore,
    notAfter: lastsMs ? new Date(Date.now() + lastsMs) : old.notAfter,
    signingAlgorithm: algorithm,
    publicKey: old.publicKey,
    signingKey: await importKey(authority),
    extensions,
  })
  return pem(certificate.toString('pem'))
}

/** In file order. */
export const certificatesIn = (text: string): string[] =>
  text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n/g) ?? []

/** A server's certificate file may contain a chain after its own certificate. */
export const firstCertificate = (text: string): string => certificatesIn(text)[0] ?? ''

type X509Module = Awaited<ReturnType<typeof loadX509>>

function importKey({ keyPem }: CertificatePair): Promise<webcrypto.CryptoKey> {
  const key = createPrivateKey(keyPem)
  const { crv } = key.export({ format: 'jwk' })
  const own = crv ? { ...algorithm, namedCurve: crv } : { name: 'RSASSA-PKCS1-v1_5', hash: algorithm.hash }
  return webcrypto.subtle.importKey('pkcs8', key.export({ format: 'der', type: 'pkcs8' }), own, false, [
    'sign',
  ])
}

const authorityExtensions = async (
  x509: X509Module,
  publicKey: Parameters<X509Module['SubjectKeyIdentifierExtension']['create']>[0],
) => [
  new x509.BasicConstraintsExtension(true, undefined, true),
  new x509.KeyUsagesExtension(
    x509.KeyUsageFlags.digitalSignature | x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
    true,
  ),
  await x509.SubjectKeyIdentifierExtension.create(publicKey),
]

/** Copies the issuer's key ID, because tools derive it in different ways and OpenSSL rejects a mismatch. */
function issuerId(x509: X509Module, issuer: InstanceType<X509Module['X509Certificate']>) {
  const keyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId
  return keyId ? [new x509.AuthorityKeyIdentifierExtension(keyId)] : []
}

function extensionsFor(
  x509: X509Module,
  request: CertificateRequest,
  issuer: InstanceType<X509Module['X509Certificate']>,
) {
  const usages = [
    ...(request.usages === 'client' ? [] : [x509.ExtendedKeyUsage.serverAuth]),
    ...(request.usages === 'server' ? [] : [x509.ExtendedKeyUsage.clientAuth]),
  ]
  const names = [
    ...unique(request.dnsNames).map((value) => ({ type: 'dns' as const, value })),
    ...unique(request.ipAddresses).map((value) => ({ type: 'ip' as const, value })),
  ]
  return [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
    new x509.ExtendedKeyUsageExtension(usages),
    ...issuerId(x509, issuer),
    ...(names.length > 0 ? [new x509.SubjectAlternativeNameExtension(names)] : []),
  ]
}

export interface CertificateInfo {
  commonName: string
  organizations: string[]
  /** The issuer's common name. */
  issuer: string
  notBefore: Date
  notAfter: Date
  dnsNames: string[]
  ipAddresses: string[]
  /** Upper-case hexadecimal. */
  serial: string
  isCa: boolean
}

/** @throws Error if `certPem` is not a certificate */
export function certificateInfo(certPem: string): CertificateInfo {
  const certificate = new X509Certificate(certPem)
  const names = certificate.subjectAltName?.split(', ') ?? []
  const named = (prefix: string) =>
    names.filter((n) => n.startsWith(prefix)).map((n) => n.slice(prefix.length))
  return {
    commonName: attributes(certificate.subject, 'CN')[0] ?? '',
    organizations: attributes(certificate.subject, 'O'),
    issuer: attributes(certificate.issuer, 'CN')[0] ?? '',
    notBefore: certificate.validFromDate,
    notAfter: certificate.validToDate,
    dnsNames: named('DNS:'),
    ipAddresses: named('IP Address:'),
    serial: certificate.serialNumber,
    isCa: certificate.ca,
  }
}

/** Whether the key belongs to the certificate. False if either is unreadable. */
export function verifyPair(certPem: string, keyPem: string): boolean {
  return tryCall(() => new X509Certificate(certPem).checkPrivateKey(createPrivateKey(keyPem))) ?? false
}

/** Whether this CA's key signed the certificate. A matching issuer name is not enough. */
export function isIssuedBy(certPem: string, authorityCertPem: string): boolean {
  const authority = new X509Certificate(authorityCertPem)
  const certificate = new X509Certificate(certPem)
  return certificate.checkIssued(authority) && certificate.verify(authority.publicKey)
}

const unique = (values: readonly string[] | undefined): string[] => [...new Set(values)]

const attributes = (name: string, attribute: string): string[] =>
  name
    .split('\n')
    .filter((line) => line.startsWith(`${attribute}=`))
    .map((line) => line.slice(attribute.length + 1))

/** 127 random bits, positive and never zero, as RFC 5280 requires. */
function newSerial(): string {
  const bytes = randomBytes(16)
  bytes[0] = ((bytes[0] ?? 0) & 0x3f) | 0x40
  return bytes.toString('hex')
}

async function exportKey(key: webcrypto.CryptoKey): Promise<string> {
  const der = Buffer.from(await webcrypto.subtle.exportKey('pkcs8', key))
  return createPrivateKey({ key: der, format: 'der', type: 'pkcs8' })
    .export({ format: 'pem', type: 'pkcs8' })
    .toString()
}

const pem = (text: string): string => (text.endsWith('\n') ? text : `${text}\n`)
