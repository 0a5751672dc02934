import type { Declaration } from '../../spec/types.ts'
import { readDestination } from '../../state/backups/destination.ts'
import { readInputs } from '../../state/store/settings.ts'
import type { Cluster, Operation } from '../operation.ts'

const removed = '[removed]'
/** A shorter string would match ordinary words. */
const shortestSecret = 6

/** Patterns that look like secrets. The first capture group is kept. */
const shapes = [
  /()-----BEGIN [A-Z ]*PRIVATE KEY-----(?:[\s\S]{0,8000}?-----END [A-Z ]*PRIVATE KEY-----|[\s\S]{0,4000})/g,
  // A kubeconfig has keys in Base64.
  /()LS0tLS1CRUdJTi[\w+/=]+/g,
  /()AGE-SECRET-KEY-\w+/g,
  /()eyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]*/g,
  // A bootstrap token, whose first part is its public ID.
  /(\b[a-z0-9]{6}\.)[a-z0-9]{16}\b/g,
  /(\w:\/\/)[^\s/@]+(?=@)/g,
  /(\b(?:Bearer|Basic) )[\w.+/=~-]{12,}/g,
  /((?:password|passwd|(?:secret|access|api)[_-]?key|[_-]secret|token|signature|credential)\\?"?(?:=|: ?)\\?"?)[^\s"\\&,]{6,}/gi,
]

/**
 * Pure.
 * @param known secret strings. Each of their lines and words is removed too, also in Base64.
 */
export function redactor(known: readonly string[]): (text: string) => string {
  const parts = known.flatMap((text) => {
    const lines = text.split('\n').map((line) => line.trim())
    // Words of plain letters are mostly the names of fields.
    const words = text.split(/[\s,:="']+/).filter((word) => word.length >= 12 && /\d/.test(word))
    const values = lines.flatMap(
      (line) => /(?:password|secret|token|key)\w*"?\s*[:=]\s*["']?([^"']+)/i.exec(line)?.[1] ?? [],
    )
    return [
      ...values,
      text.trim(),
      Buffer.from(text).toString('base64').replace(/=+$/, ''),
      ...lines,
      ...words,
    ]
  })
  const secrets = [...new Set(parts)]
    .filter(({ length }) => length >= shortestSecret)
    // The patterns need the first and last lines of keys.
    .filter((part) => !/^-----.*-----$/.test(part))
    .sort((a, b) => b.length - a.length)
  return (text) => {
    // Known secrets are removed first, because a pattern may match only a part of one.
    const plain = secrets.reduce((left, secret) => left.replaceAll(secret, removed), text)
    return shapes.reduce((left, shape) => left.replaceAll(shape, `$1${removed}`), plain)
  }
}

/** If these cannot be read, they cannot be redacted, so no bundle is written. */
export async function knownSecrets({ store }: Operation, cluster: Cluster): Promise<string[]> {
  const [inputs, destination] = await Promise.all([
    readInputs(store, cluster.name),
    readDestination(store, cluster.name),
  ])
  return [...Object.values(inputs).map(({ text }) => text), destination?.accessKey?.secretAccessKey].filter(
    (text) => text !== undefined,
  )
}

/** Free-form spec fields, where users sometimes put secrets. */
const freeTexts = new Set(['content', 'script', 'values', 'extraEnvs'])

/** Pure. */
export const withoutFreeTexts = (declaration: Declaration): unknown =>
  JSON.parse(
    JSON.stringify(declaration, function (this: { name?: unknown }, key, value) {
      const isSecretFlag = key === 'value' && /password|secret|token/i.test(String(this.name))
      return freeTexts.has(key) || isSecretFlag ? removed : value
    }),
  )
