import { HoldfastError } from '../../base/errors.ts'
import { untilClear } from '../../base/until.ts'
import type { Cloud } from '../../clouds/cloud.ts'
import type { Machine } from '../../core/inventory.ts'

const followTimeoutMs = 120_000
const pollMs = 500

/**
 * Makes a machine's agent read the state store again, unless there is nothing new for it, and waits until it has done
 * its work.
 * @param missing looks at the machine and says what is not done yet.
 */
export async function follow(
  cloud: Cloud,
  { id }: Machine,
  missing: () => Promise<string | undefined>,
  progress: (detail: string) => void,
): Promise<void> {
  if ((await missing()) === undefined) return
  await (await cloud.host(id)).run(['systemctl', 'restart', 'holdfast-agent'])
  const reason = await untilClear(missing, { timeoutMs: followTimeoutMs, everyMs: pollMs, progress })
  if (reason === undefined) return
  throw new HoldfastError(
    'machine-not-following',
    `${id} did not apply the change within ${followTimeoutMs / 1000} s: ${reason}`,
    { remedy: `Check \`holdfast logs ${id}\`, then run the same command again to continue.` },
  )
}
