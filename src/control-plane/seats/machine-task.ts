import type { Tasks } from '../../agent/seats/tasks/tasks.ts'
import { type Hello, helloShape, invokeTask, maxTaskMs, taskVersion } from '../../agent/tasks/protocol.ts'
import { HoldfastError, hasCode } from '../../base/errors.ts'
import { type Host, HostCommandError } from '../../base/exec/host.ts'
import { checked, FormatTooNewError } from '../../base/format.ts'
import type { Cloud } from '../../clouds/cloud.ts'
import type { Machine } from '../../core/inventory.ts'
import { isLegacy, replaceLegacyMachines } from '../../core/legacy.ts'

type Target = Pick<Machine, 'id' | 'userData'>

const movesData: readonly (keyof Tasks)[] = ['backup', 'prepare', 'prepare-together']
const taskTimeoutMs = 25 * 60_000
const helloTimeoutMs = 2 * 60_000

/** The tasks of agents that predate `hello`. */
const beforeHello: Hello = {
  versions: [1],
  tasks: ['backup', 'copies', 'prepare', 'advance', 'renew-kubelet'],
}

/**
 * Runs a task on a machine; see `src/agent/seats/tasks/tasks.ts`.
 * @throws HoldfastError the task's error, or one from `handshakeWithAgent`.
 */
export async function runTask<Name extends keyof Tasks>(
  cloud: Pick<Cloud, 'host'>,
  machine: Target,
  name: Name,
  request?: Parameters<Tasks[Name]>[1],
): Promise<Awaited<ReturnType<Tasks[Name]>>> {
  const host = await handshakeWithAgent(cloud, machine, name)
  return (await invokeTask(
    host,
    name,
    request,
    movesData.includes(name) ? maxTaskMs : taskTimeoutMs,
  )) as Awaited<ReturnType<Tasks[Name]>>
}

/**
 * Checks that a machine's agent supports this task and our protocol version. Changes nothing.
 * @throws HoldfastError `agent-too-old`, `format-too-new`
 */
export async function handshakeWithAgent(
  cloud: Pick<Cloud, 'host'>,
  machine: Target,
  name: keyof Tasks,
): Promise<Host> {
  const what = `run the task ${name}`
  // Never invoke a legacy agent: it ignores its arguments and would start a second instance.
  refuseLegacyAgents([machine], what)
  const host = await cloud.host(machine.id)
  const { versions, tasks } = await helloOnce(machine, host)
  if (versions.every((version) => version > taskVersion)) {
    const why = `its tasks have version ${versions.join(' or ')}; this release supports version ${taskVersion}`
    throw new FormatTooNewError(`The agent on ${machine.id}`, why)
  }
  if (!versions.includes(taskVersion) || !tasks.includes(name)) throw agentTooOld(machine, what)
  return host
}

/** @param what the unsupported action, such as `renew certificates`. @throws HoldfastError `agent-too-old` */
export function refuseLegacyAgents(machines: readonly Target[], what: string): void {
  const legacy = machines.find(isLegacy)
  if (legacy) throw agentTooOld(legacy, what)
}

export const isAgentTooOld = (error: unknown): boolean => hasCode(error, 'agent-too-old')

function agentTooOld({ id, userData }: Target, what: string): HoldfastError {
  const cluster = userData?.cluster ?? 'NAME'
  return new HoldfastError('agent-too-old', `The agent on ${id} is too old to ${what}`, {
    remedy: `${replaceLegacyMachines(cluster)} If the cluster is down, run \`holdfast delete cluster ${cluster} --keep-volumes --yes\` first: new machines then continue with the same data.`,
  })
}

/** A machine keeps its agent, and each question starts a process there. */
const hellos = new WeakMap<Target, Hello>()

async function helloOnce(machine: Target, host: Host): Promise<Hello> {
  const hello = hellos.get(machine) ?? (await helloOf(host))
  hellos.set(machine, hello)
  return hello
}

async function helloOf(host: Host): Promise<Hello> {
  try {
    return checked(
      helloShape,
      await invokeTask(host, 'hello', null, helloTimeoutMs),
      `hello from ${host.name}`,
    )
  } catch (error) {
    if (error instanceof HostCommandError && error.stderr.includes('there is no task hello'))
      return beforeHello
    throw error
  }
}
