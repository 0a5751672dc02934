import { command } from '../command.ts'

export interface KeptTable {
  /** Loads these rules for `nft -f`, unless they are in force. */
  load(rules: string): Promise<void>
  /** Notices if another program changed the table. The next `load` then writes it again. */
  check(): Promise<void>
}

/** @param table its family and name */
export function keptTable(table: string): KeptTable {
  let loaded: { rules: string; listed: string } | undefined
  /** Without the elements of named sets, which can be many. Empty if there is no such table. */
  const list = (): Promise<string> => command('nft', ['--terse', `list table ${table}`]).catch(() => '')
  return {
    async load(rules) {
      if (rules === loaded?.rules) return
      loaded = undefined
      await command('nft', ['-f', '-'], { input: rules })
      loaded = { rules, listed: await list() }
    },
    async check() {
      if (loaded?.listed && loaded.listed !== (await list())) loaded = undefined
    },
  }
}
