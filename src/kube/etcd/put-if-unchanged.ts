import { type EtcdConnection, openGateway } from './gateway.ts'

const encode = (text: string): string => Buffer.from(text).toString('base64')

/**
 * Writes `folder/name` only if no key in that folder was written after `revision`.
 * @returns whether it did.
 * @throws EtcdError
 */
export async function putIfUnchanged(
  connection: EtcdConnection,
  { folder, name, value, revision }: { folder: string; name: string; value: string; revision: number },
): Promise<boolean> {
  const gateway = openGateway(connection)
  // "0" is the character after the slash.
  const keys = { key: encode(`${folder}/`), range_end: encode(`${folder}0`) }
  const answer = await gateway
    .call<{ succeeded?: boolean }>('/v3/kv/txn', {
      compare: [{ ...keys, target: 'MOD', result: 'LESS', mod_revision: String(revision + 1) }],
      success: [{ request_put: { key: encode(`${folder}/${name}`), value: encode(value) } }],
    })
    .finally(gateway.close)
  return answer.succeeded ?? false
}
