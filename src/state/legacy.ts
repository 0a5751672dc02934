import { createDecipheriv, createPrivateKey, createPublicKey, diffieHellman, hkdfSync } from 'node:crypto'
import { tryCall } from '../base/errors.ts'
import { checked, parseJson, refuseNewer } from '../base/format.ts'
import { isObject, mapOf, object, oneOf, string } from '../base/shape.ts'

/**
 * The state store copy in a version 1 backup. This format is read but no longer written; see
 * docs/contributing/formats.md. Keys are X25519 points, encoded as in a JWK.
 */
interface Sealed {
  format: typeof format
  /** The public key that it is encrypted to. */
  to: string
  /** The ephemeral public key. */
  from: string
  /** The ciphertext and its tag, in Base64. */
  data: string
}

const version = 1
const format = `holdfast-sealed-${version}` as const
const [keyBytes, nonceBytes, tagBytes] = [32, 12, 16]

/** The text; otherwise `wrong-key`, or `damaged` if anything in it or in `about` has changed. */
export function unseal(
  privatePem: string,
  sealed: string,
  about: string,
): { text: string } | 'wrong-key' | 'damaged' {
  const given = parse(sealed)
  if (!given) return 'damaged'
  const privateKey = createPrivateKey(privatePem)
  if (privateKey.export({ format: 'jwk' }).x !== given.to) return 'wrong-key'
  try {
    const jwk = { kty: 'OKP', crv: 'X25519', x: given.from }
    const shared = diffieHellman({ privateKey, publicKey: createPublicKey({ key: jwk, format: 'jwk' }) })
    const salt = `${given.from}.${given.to}`
    const both = Buffer.from(hkdfSync('sha256', shared, salt, format, keyBytes + nonceBytes))
    const data = Buffer.from(given.data, 'base64')
    const opening = createDecipheriv('aes-256-gcm', both.subarray(0, keyBytes), both.subarray(keyBytes), {
      authTagLength: tagBytes,
    })
    opening.setAAD(Buffer.from(about)).setAuthTag(data.subarray(-tagBytes))
    return { text: Buffer.concat([opening.update(data.subarray(0, -tagBytes)), opening.final()]).toString() }
  } catch {
    return 'damaged'
  }
}

const sealedShape = object<Sealed>({ format: oneOf(format), to: string, from: string, data: string })

function parse(text: string): Sealed | undefined {
  return tryCall(() => sealedShape(parseJson(text), ''))
}

/** The number in `format`; undefined if the text has none. */
function versionOf(sealed: string | undefined): number | undefined {
  const given = parseJson(sealed ?? '')
  const [, found] = /^holdfast-sealed-(\d+)$/.exec(String(isObject(given) && given.format)) ?? []
  return found === undefined ? undefined : Number(found)
}

export const isNewerSeal = (sealed: string | undefined): boolean => (versionOf(sealed) ?? 0) > version

/** Needs no key. @throws HoldfastError `format-too-new` */
export const refuseNewerSeal = (sealed: string | undefined, where: string): void =>
  refuseNewer(where, versionOf(sealed), version)

/** The records in the backup with this ID. @throws HoldfastError `format-too-new` */
export function openVersion1(
  sealed: string,
  id: string,
  privatePem: string,
  about: string,
): Record<string, string> | 'wrong-key' | 'damaged' {
  refuseNewerSeal(sealed, `Backup ${id}`)
  const opened = unseal(privatePem, sealed, about)
  return typeof opened === 'string' ? opened : checked(mapOf(string), parseJson(opened.text), `${id}.state`)
}
