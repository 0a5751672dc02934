import {
  createCipheriv,
  createDecipheriv,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
} from 'node:crypto'
import { parseJson, refuseNewer } from '../common/format.ts'
import { isObject, object, oneOf, string } from '../common/shape.ts'

/**
 * A text that only the owner of a private key can read, as JSON. docs/backups.md describes the format. Keys are points
 * of X25519, written as in a JWK.
 */
interface Sealed {
  format: typeof format
  /** The public key that it is encrypted to. */
  to: string
  /** The public half of a key pair that was made for this text alone. */
  from: string
  /** The encrypted text and its tag, in Base64. */
  data: string
}

const version = 1
const format = `holdfast-sealed-${version}` as const
const cipher = 'aes-256-gcm'
const [keyBytes, nonceBytes, tagBytes] = [32, 12, 16]

/** In PEM. */
export const createSealingKey = (): string =>
  generateKeyPairSync('x25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()

/** @throws if it is no private key. */
export const publicHalfOf = (privatePem: string): string =>
  createPublicKey(privatePem).export({ type: 'spki', format: 'pem' }).toString()

/** @param about what the text belongs to: it can only be opened together with the same words. */
export function seal(publicPem: string, text: string, about: string): string {
  const to = createPublicKey(publicPem)
  const own = generateKeyPairSync('x25519')
  const [from, receiver] = [pointOf(own.publicKey), pointOf(to)]
  const shared = diffieHellman({ privateKey: own.privateKey, publicKey: to })
  const { key, nonce } = derive(shared, from, receiver)
  const sealing = createCipheriv(cipher, key, nonce, { authTagLength: tagBytes }).setAAD(Buffer.from(about))
  const data = Buffer.concat([sealing.update(text, 'utf8'), sealing.final(), sealing.getAuthTag()])
  return `${JSON.stringify({ format, to: receiver, from, data: data.toString('base64') } satisfies Sealed)}\n`
}

/** The text; otherwise `wrong-key`, or `damaged` if anything in it or in `about` has changed. */
export function unseal(
  privatePem: string,
  sealed: string,
  about: string,
): { text: string } | 'wrong-key' | 'damaged' {
  const given = parse(sealed)
  if (!given) return 'damaged'
  const privateKey = createPrivateKey(privatePem)
  if (pointOf(createPublicKey(privateKey)) !== given.to) return 'wrong-key'
  try {
    const jwk = { kty: 'OKP', crv: 'X25519', x: given.from }
    const shared = diffieHellman({ privateKey, publicKey: createPublicKey({ key: jwk, format: 'jwk' }) })
    const { key, nonce } = derive(shared, given.from, given.to)
    const data = Buffer.from(given.data, 'base64')
    const opening = createDecipheriv(cipher, key, nonce, { authTagLength: tagBytes })
    opening.setAAD(Buffer.from(about)).setAuthTag(data.subarray(-tagBytes))
    return { text: Buffer.concat([opening.update(data.subarray(0, -tagBytes)), opening.final()]).toString() }
  } catch {
    return 'damaged'
  }
}

/** Each key is used for one text, so the nonce can come from the same source. */
function derive(shared: Buffer, from: string, to: string): { key: Buffer; nonce: Buffer } {
  const both = Buffer.from(hkdfSync('sha256', shared, `${from}.${to}`, format, keyBytes + nonceBytes))
  return { key: both.subarray(0, keyBytes), nonce: both.subarray(keyBytes) }
}

const pointOf = (key: KeyObject): string => key.export({ format: 'jwk' }).x ?? ''

const sealedShape = object<Sealed>({ format: oneOf(format), to: string, from: string, data: string })

function parse(text: string): Sealed | undefined {
  try {
    return sealedShape(parseJson(text), '')
  } catch {
    return undefined
  }
}

/** The number in `format`; undefined if the text has none. */
function versionOf(sealed: string | undefined): number | undefined {
  const given = parseJson(sealed ?? '')
  const [, found] = /^holdfast-sealed-(\d+)$/.exec(String(isObject(given) && given.format)) ?? []
  return found === undefined ? undefined : Number(found)
}

export const isNewerSeal = (sealed: string | undefined): boolean => (versionOf(sealed) ?? 0) > version

/** Needs no key. Call it before `unseal`. @throws HoldfastError `format-too-new` */
export const refuseNewerSeal = (sealed: string | undefined, where: string): void =>
  refuseNewer(where, versionOf(sealed), version)
