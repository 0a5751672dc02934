import { existsSync } from 'node:fs'
import { command } from '../../../../agent/command.ts'
import { print } from '../../../../agent/program.ts'
import { agentFiles } from '../../../../agent/tasks/protocol.ts'
import { closeDeadSessionsAt } from '../../../../kube/balancer/dead-sessions.ts'
import { queryHaproxy, setServer, slotStates } from '../../../../kube/balancer/haproxy-admin.ts'
import { balancerConfig, balancerUnit, redirect } from '../../host/paths.ts'
import { hasBindAddress } from '../master/static-pods.ts'

/** The admin socket of this host's load balancer. */
async function adminSocket(): Promise<string> {
  const pid = await command('systemctl', ['show', '--value', '--property=MainPID', balancerUnit])
  // The unit has a private /run.
  return `/proc/${pid.trim()}/root/run/admin.sock`
}

let knownSocket = ''

/** Undefined unless a load balancer runs here. Asks systemd only after a restart. */
export async function runningSocket(): Promise<string | undefined> {
  if (!existsSync(balancerConfig)) return undefined
  if (!existsSync(knownSocket)) knownSocket = await adminSocket()
  return existsSync(knownSocket) ? knownSocket : undefined
}

/**
 * Closes connections to apiservers that are down. A no-op on workers that use a shared load balancer.
 * @action keep-network
 */
export async function closeDeadSessions(): Promise<void> {
  const socket = await runningSocket()
  if (socket) await closeDeadSessionsAt(socket)
}

/** A redirect to a stopped load balancer would cut this host off from its apiserver. */
const restoreScript = `
command -v nft >/dev/null || exit 0
systemctl is-active --quiet ${balancerUnit} && [ -e ${redirect.script} ] || exit 0
sh ${redirect.script} && echo restored`

/** Reloading a firewall often flushes all of nftables. @action keep-network */
export async function keepRedirect(): Promise<void> {
  if (!existsSync(redirect.script)) return
  const rules = await command('nft', [`list table ip ${redirect.table}`]).catch(() => '')
  // Such an apiserver calls itself on this host's address. Redirected to another one, it would never become ready.
  if (hasBindAddress()) {
    if (rules.includes('redirect')) await command('nft', [`flush chain ip ${redirect.table} from-here`])
  } else if (!rules.includes('redirect') && (await command('sh', ['-c', restoreScript])))
    print('restored the redirect to the load balancer')
}

const limitUnit = 'holdfast-drain-limit'
/** A drain expires after this time, in case the command that started it is killed. */
const maxDrainSeconds = 600

/** @param address undefined to use all apiservers again */
async function setDrained(address: string | undefined): Promise<void> {
  const socket = await adminSocket()
  const used = (await slotStates(socket)).filter(({ state }) => state !== 'maint')
  const commands = used.flatMap((one) =>
    setServer(one.slot, `state ${one.address === address ? 'drain' : 'ready'}`),
  )
  await queryHaproxy(socket, commands)
}

const stopLimit = (): Promise<unknown> => command('systemctl', ['stop', limitUnit]).catch(() => {})

/** Temporarily stops new connections to this apiserver, so that no request is in flight when it stops. */
export async function drainApiserver({ address }: { address: string }): Promise<void> {
  await stopLimit()
  const later = `sleep ${maxDrainSeconds}; exec ${agentFiles.node} ${agentFiles.bundle} end-drain`
  await command('systemd-run', ['--quiet', '--collect', `--unit=${limitUnit}`, 'sh', '-c', later])
  await setDrained(address)
}

export async function endDrain(): Promise<void> {
  await setDrained(undefined)
  await stopLimit()
}
