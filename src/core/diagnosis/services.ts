import { asksForCgroupDriver } from '../../spec/kubernetes-version.ts'
import { restarts } from './edits.ts'
import type { ExaminedHost } from './facts.ts'
import {
  costs,
  edit,
  type Fix,
  inOrder,
  into,
  quoted,
  type Rule,
  restartKubelet,
  shellWord,
  sudo,
  whenPodsLack,
} from './finding.ts'
import { isAboutNodeName } from './links.ts'

/** What the container runtime and the kubelet must agree on, with each other and with the cluster. */

/** With cgroup v1, runc's cgroupfs driver copes with a kubelet that uses systemd. */
function lacksDriver({ runtime, kubelet, cgroupVersion }: ExaminedHost): boolean {
  const [own, wanted] = [runtime.cgroupDriver, kubelet.cgroupDriver]
  const isTold =
    runtime.tellsDriver && (kubelet.version === undefined || asksForCgroupDriver(kubelet.version))
  return !!own && !!wanted && own !== wanted && !isTold && !(own === 'cgroupfs' && cgroupVersion === 1)
}

/** The file may be missing or leave the setting out, and some versions do not dump its default. It may hold passwords. */
function driverCommands({ runtime, kubelet }: ExaminedHost): [dump: string, install: string] {
  const [file = '', setting] = [runtime.configFile, `SystemdCgroup = ${kubelet.cgroupDriver === 'systemd'}`]
  const [runc, key] = ['/^ *\\[.*\\.runtimes\\.runc\\.options\\]/', '/[Ss]ystemdCgroup *=.*/']
  const rewrite = `sed -E -e '${runc},/^ *\\[/{${key}d}' -e 's${key}${setting}/' -e '${runc}a ${setting}'`
  return [
    into(`${file}.new`, `${sudo('containerd', `--config=${file}`, 'config', 'dump')} | ${rewrite}`),
    `${sudo('grep', '-q', setting, `${file}.new`)} && ${sudo('mv', '--backup=t', `${file}.new`, file)}`,
  ]
}

/** A container inherits the options of its sandbox, so each sandbox must be replaced. The kubelet does that once it has ended. */
const replaceSandboxes = `${sudo('ctr', '--namespace=k8s.io', 'containers', 'list', '--quiet', 'labels."io.cri-containerd.kind"==sandbox')} | ${sudo('xargs', '-r', '-n1', 'ctr', '--namespace=k8s.io', 'tasks', 'kill', '--signal=KILL')} || true`

const driverCost = 'Every pod on this host restarts, and config.toml loses its comments.'

const criDisabled: Rule = (host) => {
  const { configFile = '', disablesCri } = host.runtime
  if (!disablesCri) return undefined
  const setsDriver = lacksDriver({
    ...host,
    runtime: { ...host.runtime, cgroupDriver: host.runtime.cgroupDriver ?? 'cgroupfs' },
  })
  const setting = host.settings.find(({ key, line }) => key === 'disabled_plugins' && line)
  const [from, to] = setting?.lines ?? [1, '$']
  return {
    id: 'cri-disabled',
    link: 'runtime',
    when: 'start',
    problem: `containerd on ${host.name} does not serve Kubernetes: its CRI plugin is disabled`,
    evidence: [`${configFile} lists it in disabled_plugins, as Docker's package does by default.`],
    fix: {
      advice: `Enable the plugin${setsDriver ? ", with the kubelet's cgroup driver" : ''}.`,
      commands: [
        ...edit(
          setting?.file ?? configFile,
          `${from},${to}s/["'](io\\.containerd\\.(grpc\\.v1\\.cri|cri\\.v1\\.\\w+)|cri)["'] *,?//g`,
        ),
        ...(setsDriver ? driverCommands(host) : []),
        ...restarts(host, ['runtime']),
      ],
      cost: setsDriver ? `${costs.services} config.toml loses its comments.` : costs.services,
    },
  }
}

const cgroupDriver: Rule = (host) => {
  const { runtime, kubelet } = host
  if (!lacksDriver(host) || runtime.disablesCri) return undefined
  const [dump, install] = driverCommands(host)
  const fix: Fix = {
    advice: `Set SystemdCgroup = ${kubelet.cgroupDriver === 'systemd'} in the runc options in ${runtime.configFile}, and replace the pods' sandboxes. The commands rewrite the file with all effective settings.`,
    commands: [
      dump,
      inOrder([install, sudo('systemctl', 'restart', 'containerd'), replaceSandboxes, restartKubelet]),
    ],
    cost: driverCost,
  }
  return {
    id: 'cgroup-driver',
    link: 'runtime',
    when: whenPodsLack(host),
    problem: `pods on ${host.name} do not keep running: containerd and the kubelet use different cgroup drivers`,
    evidence: [`containerd uses ${runtime.cgroupDriver}, and the kubelet ${kubelet.cgroupDriver}.`],
    fix,
  }
}

const hostname: Rule = ({ name, hostname, kubelet, pods }) => {
  if (!kubelet.nodeName || kubelet.nodeName === name) return undefined
  const refusal = kubelet.errors.findLast(
    (error) => error.includes(`system:node:${name}`) && error.includes(`"${kubelet.nodeName}"`),
  )
  // The name of a static pod ends in its node's.
  const rejection = pods.find((pod) => isAboutNodeName(pod, kubelet))?.manifestError
  return {
    id: 'hostname-changed',
    link: 'kubelet',
    when: refusal || rejection ? 'now' : 'boot',
    problem: `the node ${name} is not Ready: its kubelet calls itself ${kubelet.nodeName}`,
    evidence: [
      `Its certificate is for ${name}, and the host name is ${hostname}.`,
      ...quoted('The kubelet', refusal ?? rejection),
    ],
    fix: {
      advice: `Restore the host name, or give the kubelet --hostname-override=${name}.`,
      commands: [`echo ${shellWord(name)} | sudo tee /etc/hostname`, sudo('hostname', name), restartKubelet],
      cost: 'The static pods restart, and other services see the old host name again.',
    },
  }
}

export const serviceRules: Rule[] = [criDisabled, cgroupDriver, hostname]
