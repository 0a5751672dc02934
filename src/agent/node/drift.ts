import { readFileSync, writeFileSync } from 'node:fs'
import { sha256Of } from '../../base/digest.ts'
import { tryCall } from '../../base/errors.ts'
import { HostCommandError } from '../../base/exec/host.ts'
import { formatIpv4 } from '../../spec/cidr.ts'
import { firstOf } from '../../spec/nearest.ts'
import { command } from '../command.ts'
import { print } from '../program.ts'

/**
 * Other programs change a node's network: firewall reloads, network managers, hardening profiles. So everything that
 * Holdfast sets up there is read back periodically, and only differences are written and logged.
 */

const maxLogged = 10

export function logRestored(changes: readonly string[]): void {
  if (changes.length > 0) print(`network: restored ${firstOf(changes, maxLogged).join('; ')}`)
}

/** Runs each line even if another one fails. */
export async function runBatch(program: 'ip' | 'bridge', lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await command(program, ['-force', '-batch', '-'], { input: `${lines.join('\n')}\n` })
}

/** The output of an nft `list` command; empty if the table or chain does not exist. Other errors are thrown. */
export const listRules = (what: string): Promise<string> =>
  command('nft', ['--terse', `list ${what}`]).catch((error: unknown) => {
    if (error instanceof HostCommandError && error.stderr.includes('Error: No such file')) return ''
    throw error
  })

/** Undefined if it cannot be read. For files in /proc and /sys, a synchronous read takes the least CPU time. */
export function readKernel(path: string): string | undefined {
  return tryCall(() => readFileSync(path, 'utf8').trim())
}

/** The device for each destination in the main routing table. Keys are CIDRs. */
export function routedDevices(): Map<string, string> {
  const numberOf = (hex = ''): number => Buffer.from(hex, 'hex').readUInt32LE()
  const rows = (readKernel('/proc/net/route') ?? '').split('\n').slice(1)
  // The preferred route to a destination is listed first.
  return new Map(
    rows.reverse().map((row) => {
      const [device = '', destination, , , , , , mask] = row.split('\t')
      return [`${formatIpv4(numberOf(destination))}/${Math.clz32(~numberOf(mask))}`, device]
    }),
  )
}

/** The kernel may format a value differently than it was written. */
const readBack = new Map<string, string | undefined>()

/** Skips a sysctl that does not exist, such as that of a missing device. */
export function keepSysctl(path: string, value: string): void {
  const [found, setting] = [readKernel(path), `${path} = ${value}`]
  if (found === undefined || found.replaceAll('\t', ' ') === value || found === readBack.get(setting)) return
  writeFileSync(path, value)
  // A digit reads back as it is, unless another program has just changed it again.
  if (!/^\d$/.test(value)) readBack.set(setting, readKernel(path))
  logRestored([setting])
}

/**
 * nft does not list rules as they were written, so the table is compared with its own listing from after the last load.
 * @param table its family and name
 * @returns a function that loads rules that replace the table, if they are new or the table has drifted
 */
export function keptTable(table: string): (rules: string, checksDrift?: boolean) => Promise<void> {
  let loaded: { rules: string; listed: string; expected: string | undefined } | undefined
  const list = (): Promise<string> => command('nft', [`list table ${table}`]).then(sha256Of, () => '')
  return async (rules, checksDrift = true) => {
    const same = rules === loaded?.rules ? loaded : undefined
    if (same && (!checksDrift || same.expected === (await list()))) return
    loaded = undefined
    await command('nft', ['-f', '-'], { input: rules })
    const listed = await list()
    // The table may have changed again before it was listed. An unexpected listing counts once two loads agree on it.
    const isTrusted = same ? listed === same.listed : listed !== '' || !rules.includes('{')
    loaded = { rules, listed, expected: isTrusted ? listed : same?.expected }
    if (same) logRestored([`table ${table}`])
  }
}
