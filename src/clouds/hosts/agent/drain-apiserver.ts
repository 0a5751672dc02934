import { command } from '../../../agent/command.ts'
import { agentFiles } from '../../../agent/tasks/protocol.ts'
import { askHaproxy, slotStates } from '../../../balancer/haproxy-admin.ts'
import { backends } from '../../../balancer/render.ts'
import { balancerUnit } from '../paths.ts'

/*
 * A load balancer that finds an apiserver down closes its connections, also those with a request under way. So it is told
 * beforehand to send no new ones there.
 */

const limitUnit = 'holdfast-drain-limit'
/** The command that began a drain may be killed. */
const longestDrainSeconds = 600

/** @param address undefined to use all apiservers again */
async function setDrained(address: string | undefined): Promise<void> {
  const pid = await command('systemctl', ['show', '--value', '--property=MainPID', balancerUnit])
  // The unit has a /run of its own.
  const socket = `/proc/${pid.trim()}/root/run/admin.sock`
  const used = (await slotStates(socket)).filter(({ state }) => state !== 'maint')
  const commands = used.flatMap((one) =>
    backends.map(
      (name) => `set server ${name}/${one.slot} state ${one.address === address ? 'drain' : 'ready'}`,
    ),
  )
  await askHaproxy(socket, commands)
}

const stopLimit = (): Promise<unknown> => command('systemctl', ['stop', limitUnit]).catch(() => {})

/** This host's load balancer sends no new connections to this apiserver for a while. */
export async function drainApiserver({ address }: { address: string }): Promise<void> {
  await stopLimit()
  const later = `sleep ${longestDrainSeconds}; exec ${agentFiles.node} ${agentFiles.bundle} end-drain`
  await command('systemd-run', ['--quiet', '--collect', `--unit=${limitUnit}`, 'sh', '-c', later])
  await setDrained(address)
}

export async function endDrain(): Promise<void> {
  await setDrained(undefined)
  await stopLimit()
}
