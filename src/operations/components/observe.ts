import { readFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { ports, stoppedFolder } from '../../base/constants.ts'
import { messageOf } from '../../base/errors.ts'
import { hostsAtOnce, mapLimit } from '../../base/pool.ts'
import type { MachineAgents } from '../../control-plane/control-plane.ts'
import type { Machine } from '../../core/inventory.ts'
import { type ComponentName, stoppedBy, unitNames } from '../../core/quorum/components.ts'
import type { MasterObservation } from '../../core/quorum/may-stop.ts'
import { healthUrls } from '../../kube/config/health-urls.ts'
import type { ComponentFacts, Probed, ProbeRequest } from './protocol.ts'

/** TypeScript in the repository, JavaScript in the npm package. */
const probeFile = join(import.meta.dirname, `probe${extname(import.meta.filename)}`)
/** Loading the type stripper costs more than the probe. */
const inputType = probeFile.endsWith('.ts') ? 'module-typescript' : 'module'
const answerTimeoutMs = 10_000
const pki = '/etc/kubernetes/pki'

const etcd = (name: 'main' | 'events') => ({
  program: 'etcd',
  having: `:${ports.etcd[name].client}`,
  health: healthUrls[`etcd-${name}`],
  metrics: `http://127.0.0.1:${ports.etcd[name].metrics}/metrics`,
  certificate: `${pki}/etcd/server.crt`,
})

const facts: Record<ComponentName, Omit<ComponentFacts, 'name' | 'isUnit'>> = {
  containerd: { program: 'containerd', having: '' },
  kubelet: {
    program: 'kubelet',
    having: '',
    health: 'http://127.0.0.1:10248/healthz',
    certificate: '/var/lib/kubelet/pki/kubelet-client-current.pem',
  },
  'etcd-main': etcd('main'),
  'etcd-events': etcd('events'),
  'kube-apiserver': {
    program: 'kube-apiserver',
    having: '',
    health: healthUrls['kube-apiserver'],
    certificate: `${pki}/apiserver.crt`,
  },
  'kube-controller-manager': {
    program: 'kube-controller-manager',
    having: '',
    health: healthUrls['kube-controller-manager'],
    certificate: '/etc/kubernetes/controller-manager.conf',
  },
  'kube-scheduler': {
    program: 'kube-scheduler',
    having: '',
    health: healthUrls['kube-scheduler'],
    certificate: '/etc/kubernetes/scheduler.conf',
  },
}

/** `stopped`: on purpose. `down`: it should run, and does not. */
type ComponentState = 'ready' | 'running' | 'stopped' | 'down' | 'unknown'

export interface ComponentStatus extends Omit<Probed, 'name' | 'stoppedAt'> {
  machine: string
  component: ComponentName
  state: ComponentState
  /** The component itself was stopped, not only something it needs. */
  isStopped?: true
}

export const componentsOf = (
  { masterComponents }: MachineAgents,
  { role }: Pick<Machine, 'role'>,
): readonly ComponentName[] => (role === 'master' ? masterComponents : unitNames)

type ProbeOptions = Pick<ProbeRequest, 'until' | 'details'>

/** Queries the machine directly. @throws HostCommandError */
export async function probeMachine(
  agents: MachineAgents,
  machine: string,
  components: readonly ComponentName[],
  options: ProbeOptions,
): Promise<Probed[]> {
  const request: ProbeRequest = {
    stoppedFolder,
    components: components.map((name) => ({ name, ...facts[name], isUnit: unitNames.includes(name) })),
    ...options,
  }
  const source = await readFile(probeFile, 'utf8')
  const words = ['--no-warnings', `--input-type=${inputType}`, '-', JSON.stringify(request)]
  const host = await agents.agentHost(machine)
  // The other apiservers may be carrying a restarted one's load.
  const { stdout } = await host.run(['nice', '-n', '5', '/opt/holdfast/node', ...words], {
    input: source,
    timeoutMs: answerTimeoutMs + (options.until?.timeoutMs ?? 0),
  })
  return JSON.parse(stdout) as Probed[]
}

/** All components of these machines. Those of an unreachable machine are `unknown`. */
export async function observeComponents(
  agents: MachineAgents,
  machines: readonly Machine[],
  options: Pick<ProbeOptions, 'details'> = {},
): Promise<ComponentStatus[]> {
  const observed = await mapLimit(machines, hostsAtOnce, async (machine) => {
    const components = componentsOf(agents, machine)
    try {
      return statusOf(machine.id, components, await probeMachine(agents, machine.id, components, options))
    } catch (error) {
      const why = messageOf(error)
      return components.map(
        (component): ComponentStatus => ({
          machine: machine.id,
          component,
          state: 'unknown',
          ready: false,
          why,
        }),
      )
    }
  })
  return observed.flat()
}

function statusOf(
  machine: string,
  components: readonly ComponentName[],
  probed: readonly Probed[],
): ComponentStatus[] {
  const marked = components.filter((name) => probed.some((one) => one.name === name && one.stoppedAt))
  const off = stoppedBy(new Map(marked.map((name) => [name, 'stop'])))
  return components.flatMap((component) => {
    const {
      name: _,
      stoppedAt,
      ...one
    } = probed.find(({ name }) => name === component) ?? {
      name: component,
      ready: false,
    }
    const state = one.pid ? (one.ready ? 'ready' : 'running') : off.includes(component) ? 'stopped' : 'down'
    const stopped = stoppedAt ? { isStopped: true as const, since: one.since ?? stoppedAt } : {}
    return [{ machine, component, state, ...one, ...stopped }]
  })
}

/** The input of `mayStop`. */
export function observedMasters(
  masters: readonly Machine[],
  components: readonly ComponentStatus[],
): MasterObservation[] {
  return masters.map(({ id }) => {
    const own = components.filter(({ machine }) => machine === id)
    const members = (component: ComponentName) => own.find((one) => one.component === component)?.members ?? 0
    return {
      machine: id,
      ready: own.filter(({ ready, isLearner }) => ready && !isLearner).map(({ component }) => component),
      waiting: own
        .filter(({ state, isLearner }) => state === 'running' && !isLearner)
        .map(({ component }) => component),
      members: { main: members('etcd-main'), events: members('etcd-events') },
    }
  })
}
