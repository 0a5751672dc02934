import type { Command } from 'commander'
import { resolveCommand } from './resolve-command.ts'

const onByDefault = ['--encrypt-etcd-storage', '--associate-public-ip']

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
    const opposite = `--no-${flag.slice(2)}`
    if (value === 'false' && command.options.some(({ long }) => long === opposite)) return [opposite]
    // Anything else that `false` would have to turn off stays an error.
    const isOff =
      !onByDefault.includes(flag) && !argv.some((other) => [flag, `${flag}=true`, '-y'].includes(other))
    if (value === 'false') return isOff ? [] : [word]
    return flag === '--admin' ? [flag, '--valid-for', value] : [word]
  })
}
