import { command } from './command.ts'

/** What systemd knows about this machine's kubelet. */

export const kubeletProperty = async (name: string): Promise<number> =>
  Number(await command('systemctl', ['show', '--value', `--property=${name}`, 'kubelet']))

/** The time since its last start, which may have been before this agent's. */
export async function kubeletAgeMs(): Promise<number> {
  const startedUs = await kubeletProperty('ExecMainStartTimestampMonotonic')
  return (Number(process.hrtime.bigint() / 1_000n) - startedUs) / 1_000
}
