import { createCipheriv, createPublicKey, diffieHellman, generateKeyPairSync, hkdfSync } from 'node:crypto'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { readState } from '../../../src/state/backups/state.ts'
import type { StateStore } from '../../../src/state/store/store.ts'

const format = 'holdfast-sealed-1'

/** As releases before version 2 of backups wrote `ID.state`. test/formats opens what they really wrote. */
export function seal(publicPem: string, text: string, about: string): string {
  const publicKey = createPublicKey(publicPem)
  const own = generateKeyPairSync('x25519')
  const [from, to] = [own.publicKey, publicKey].map((key) => key.export({ format: 'jwk' }).x)
  const shared = diffieHellman({ privateKey: own.privateKey, publicKey })
  const both = Buffer.from(hkdfSync('sha256', shared, `${from}.${to}`, format, 44))
  const sealing = createCipheriv('aes-256-gcm', both.subarray(0, 32), both.subarray(32)).setAAD(
    Buffer.from(about),
  )
  const data = Buffer.concat([sealing.update(text, 'utf8'), sealing.final(), sealing.getAuthTag()])
  return `${JSON.stringify({ format, to, from, data: data.toString('base64') })}\n`
}

export async function sealVersion1(store: StateStore, backup: Backup, publicPem: string): Promise<string> {
  const { cluster, uuid, id, sha256 } = backup
  return seal(
    publicPem,
    JSON.stringify(await readState(store, cluster)),
    [cluster, uuid, id, sha256].join('\n'),
  )
}
