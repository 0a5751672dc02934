import type { Command } from 'commander'
import { resolveCommand } from './resolve-command.ts'

/** Rewrites switches with a value, as kops and kubectl take them: `--yes=true`, `--bastion=false` and `--admin=24h`. */
export function withoutSwitchValues(program: Command, argv: readonly string[]): string[] {
  return argv.flatMap((word, at) => {
    const [, flag, value] = /^(--[\w-]+)=(.+)$/.exec(word) ?? []
    if (flag === undefined || value === undefined) return [word]
    const { command, pending, passedOn } = resolveCommand(program, argv.slice(0, at))
    const isSwitch =
      !pending && !passedOn && command.options.some((one) => one.long === flag && one.isBoolean())
    if (!isSwitch) return [word]
    if (value === 'true') return [flag]
    // Disks cannot be unencrypted, so that must stay an error.
    if (value === 'false') return flag === '--encrypt-etcd-storage' ? [word] : []
    return flag === '--admin' ? [flag, '--valid-for', value] : [word]
  })
}
