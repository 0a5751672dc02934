import { InvalidArgumentError } from 'commander'
import type { DrainSettings } from '../core/steps.ts'
import type { CliCommand } from './command.ts'
import type { CommonOptions } from './context.ts'
import { durationMs, flagWords } from './options.ts'

/** Options of every command that may drain a node. They have kops' names. */
export interface DrainFlags extends Pick<CommonOptions, 'acceptOutage' | 'resetBaseline'> {
  cloudonly?: boolean
  drainTimeout?: number
}

/** For commands that compare applications before and after their change. */
export const withComparisonOptions = (command: CliCommand): CliCommand =>
  command
    .option('--accept-outage <workload>', 'go on even if NAMESPACE/KIND/NAME breaks; repeatable', workloads)
    .option('--reset-baseline', 'accept what an unfinished change has broken')

/** For commands that compare applications with the data that they restore. */
export const withRestoreComparison = (command: CliCommand): CliCommand =>
  command
    .option('--accept-outage <workload>', 'do not wait for NAMESPACE/KIND/NAME; repeatable', workloads)
    .option(
      '--validation-timeout <duration>',
      'how long to wait for applications; 0 skips it (default: 10m)',
      durationMs,
    )

function workloads(text: string, former: string[] = []): string[] {
  const given = text.split(',').map((one) => one.trim())
  if (!given.every((one) => /^[^/\s]+\/[^/\s]+\/[^/\s]+$/.test(one)))
    throw new InvalidArgumentError('Use NAMESPACE/KIND/NAME, such as shop/Deployment/web.')
  return [...former, ...given]
}

export const withDrainOptions = (command: CliCommand): CliCommand =>
  withComparisonOptions(command)
    .option('--drain-timeout <duration>', 'timeout for draining each node (default: 15m)', limitMs)
    .option('--cloudonly', 'do not drain nodes or wait for Kubernetes; may cause downtime')

/** In kops, 0 means no timeout. Holdfast never waits without one. */
function limitMs(text: string): number {
  const ms = durationMs(text)
  if (ms === 0) throw new InvalidArgumentError('It must be more than 0. To skip the drain, use --cloudonly.')
  return ms
}

export const drainSettings = ({ cloudonly, drainTimeout }: DrainFlags): DrainSettings => ({
  cloudOnly: cloudonly,
  timeoutMs: drainTimeout,
})

/** Repeats the flags, for the command that a plan suggests. */
export const drainWords = ({ cloudonly, drainTimeout, acceptOutage, resetBaseline }: DrainFlags): string =>
  flagWords({
    cloudonly,
    'drain-timeout': drainTimeout && `${Math.ceil(drainTimeout / 1000)}s`,
    'accept-outage': acceptOutage?.join(),
    'reset-baseline': resetBaseline,
  })
