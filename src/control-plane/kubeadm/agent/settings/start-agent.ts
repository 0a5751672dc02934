import { command } from '../../../../agent/command.ts'
import { writeDurably } from '../../../../agent/files.ts'
import { succeeds } from '../../../../base/errors.ts'
import { agentUnit, settingsFile, workloadsUnit } from '../../host/paths.ts'

/**
 * Restarts the resident agent with new settings. As one task, it finishes even if the command is interrupted. The agent
 * stops first, so that one with old settings never looks up to date.
 * @returns whether it has started
 */
export async function startAgent({ settings }: { settings: string }): Promise<boolean> {
  const systemctl = (...words: string[]): Promise<boolean> =>
    succeeds(command('systemctl', words, { timeoutMs: 120_000 }))
  for (const unit of [agentUnit, workloadsUnit]) await systemctl('stop', unit)
  const start = (): Promise<boolean> => systemctl('enable', '--now', '--quiet', agentUnit)
  await writeDurably(settingsFile, settings).catch(async (error: unknown) => {
    await start()
    throw error
  })
  return start()
}
