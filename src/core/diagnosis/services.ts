import { compareVersions } from '../../spec/kubernetes-version.ts'
import { andList } from '../../spec/nearest.ts'
import type { HostFacts, Unit } from './facts.ts'
import {
  ago,
  edit,
  type Fault,
  type Fix,
  quoted,
  type Rule,
  replace,
  restartKubelet,
  shellWord,
  sudo,
  whenPodsLack,
} from './finding.ts'
import { servesApi } from './links.ts'

/** Faults of the container runtime and kubelet. */

function unitFault(host: HostFacts, link: 'runtime' | 'kubelet', unit: Unit): Fault | undefined {
  const { name, state, isMasked, startsAtBoot } = unit
  const subject = `${link === 'kubelet' ? 'the ' : ''}${name} on ${host.name}`
  const isStopped = state === 'stopped'
  if (state === 'missing' || (!isStopped && startsAtBoot)) return undefined
  const boot = isMasked ? 'masked' : startsAtBoot ? 'enabled' : 'not enabled'
  return {
    id: `${link}-${isStopped ? 'stopped' : 'disabled'}`,
    link,
    when: isStopped ? 'now' : 'boot',
    problem: `${subject} ${isStopped ? 'is stopped' : 'does not start'}`,
    evidence: [`Its unit is ${boot}, and the host booted ${ago(host.uptimeSeconds)}.`],
    fix: {
      advice: isStopped ? 'Start it.' : 'Enable it.',
      commands: [
        ...(isMasked ? [sudo('systemctl', 'unmask', name)] : []),
        ...(startsAtBoot ? [] : [sudo('systemctl', 'enable', name)]),
        ...(isStopped ? [sudo('systemctl', 'start', name)] : []),
      ],
    },
  }
}

const units: Rule = (host) =>
  (['runtime', 'kubelet'] as const).flatMap((link) => unitFault(host, link, host[link]) ?? [])

const restartRuntime = [sudo('systemctl', 'restart', 'containerd'), restartKubelet]

const runtimeConfig: Rule = ({ name, runtime }) => {
  const { configFile = '', startError, disablesCri, criError } = runtime
  const fault = { link: 'runtime', when: 'start' } as const
  if (disablesCri)
    return {
      ...fault,
      id: 'cri-disabled',
      problem: `containerd on ${name} does not serve Kubernetes: its CRI plugin is disabled`,
      evidence: [`${configFile} lists it in disabled_plugins, as Docker's package does by default.`],
      fix: {
        advice: 'Enable the plugin.',
        commands: [...edit(configFile, '/^ *disabled_plugins.*cri.*]/s/^/#/'), ...restartRuntime],
      },
    }
  if (!startError && !criError) return undefined
  // containerd 2 and 1.x.
  const line = /\brow (\d+)|\((\d+), \d+\)/
    .exec(startError ?? '')
    ?.slice(1)
    .find(Boolean)
  const isBinary = startError && !startError.startsWith('containerd: ')
  return {
    ...fault,
    id: isBinary ? 'runtime-binary' : 'runtime-config',
    problem: `containerd on ${name} cannot start: its ${isBinary ? 'binary does not run' : 'configuration is invalid'}`,
    evidence: quoted('It', startError ?? criError),
    fix: line
      ? {
          advice: `Correct line ${line} of ${configFile}, or comment it out.`,
          commands: [...edit(configFile, `${line}s/^#*/#/`), ...restartRuntime],
        }
      : {
          advice: isBinary ? 'Reinstall its package.' : `Correct ${configFile}, then restart containerd.`,
          commands: [],
        },
  }
}

/** With cgroup v1, runc's cgroupfs driver copes with a kubelet that uses systemd. */
const cgroupDriver: Rule = (host) => {
  const { runtime, kubelet, cgroupVersion } = host
  const [own, wanted] = [runtime.cgroupDriver, kubelet.cgroupDriver]
  const isTold = runtime.tellsDriver && compareVersions(kubelet.version ?? '1.31.0', '1.31.0') >= 0
  if (!own || !wanted || own === wanted || isTold || (own === 'cgroupfs' && cgroupVersion === 1))
    return undefined
  const [file = '', setting] = [runtime.configFile, `SystemdCgroup = ${wanted === 'systemd'}`]
  return {
    id: 'cgroup-driver',
    link: 'runtime',
    when: whenPodsLack(host),
    problem: `pods on ${host.name} do not keep running: containerd and the kubelet use different cgroup drivers`,
    evidence: [`containerd uses ${own}, and the kubelet ${wanted}.`],
    fix: {
      advice: `Set ${setting} in the runc options in ${file}. The commands rewrite it with all effective settings.`,
      // The file may be missing, or leave the setting out.
      commands: [
        sudo('mkdir', '-p', file.replace(/\/[^/]*$/, '')),
        `${sudo('containerd', `--config=${file}`, 'config', 'dump')} | sed 's/[Ss]ystemdCgroup *=.*/${setting}/' | ${sudo('tee', `${file}.new`)} >/dev/null`,
        `${sudo('grep', '-q', setting, `${file}.new`)} && ${sudo('mv', '--backup=t', `${file}.new`, file)}`,
        ...restartRuntime,
      ],
    },
  }
}

const runtimeSocket: Rule = ({ name, runtime, kubelet: { socketFile } }) => {
  const { socket, sockets, state } = runtime
  const [other] = sockets
  if (sockets.includes(socket) || (state !== 'missing' && (state !== 'running' || !other))) return undefined
  return {
    id: other ? 'runtime-socket' : 'runtime-missing',
    link: state === 'missing' ? 'runtime' : 'kubelet',
    when: 'start',
    problem: `the kubelet on ${name} finds no container runtime at ${socket}`,
    evidence: [other ? `A runtime listens at ${other}.` : `${runtime.name} is not installed.`],
    fix: {
      advice: other ? 'Point the kubelet at that one.' : 'Install it again.',
      commands: other && socketFile ? [...edit(socketFile, replace(socket, other)), ...reloadKubelet] : [],
    },
  }
}

const reloadKubelet = [sudo('systemctl', 'daemon-reload'), restartKubelet]

const kubeletFlags: Rule = ({ name, kubelet: { rejectedFlags, version = '' } }) => {
  if (rejectedFlags.length === 0) return undefined
  const byFile = Map.groupBy(rejectedFlags, ({ file }) => file)
  const removal = (flags: typeof rejectedFlags): string =>
    flags.map((flag) => `s/--${flag.name}(=[^ "']*| [^- "'][^ "']*)?([ "']|$)/\\2/g`).join(';')
  return {
    id: 'kubelet-flag',
    link: 'kubelet',
    when: 'start',
    problem: `the kubelet on ${name} cannot start: it rejects ${andList(rejectedFlags.map((flag) => `--${flag.name}`))}`,
    evidence: rejectedFlags.map(
      ({ file, error }) => `kubelet ${version} reads ${file ?? 'it'}, and says: ${error}`,
    ),
    fix: {
      advice: 'Correct each flag, or remove it.',
      commands: [
        ...[...byFile].flatMap(([file, flags]) => (file ? edit(file, '-E', removal(flags)) : [])),
        ...reloadKubelet,
      ],
    },
  }
}

/** kubeadm keeps a copy of the file in the kubelet-config ConfigMap, which needs the API. */
function configFix(host: HostFacts, isApiUp: boolean): Fix {
  const { configFile = '', startError = '' } = host.kubelet
  const isMissing = /no such file/.test(startError)
  const gate = /unrecognized feature gate: (\w+)|cannot set feature gate (\w+)/
    .exec(startError)
    ?.slice(1)
    .find(Boolean)
  if (gate)
    return {
      advice: `Remove the feature gate from ${configFile}, or from the kubelet's flags.`,
      commands: [...edit(configFile, `/^ *${gate}:/d`), restartKubelet],
    }
  if (/cgroup v1/.test(startError))
    return {
      advice: 'Allow cgroup v1 for now, and later boot the host with systemd.unified_cgroup_hierarchy=1.',
      commands: [
        ...edit(configFile, '-e', '$a failCgroupV1: false', '-e', '/^failCgroupV1:/d'),
        restartKubelet,
      ],
    }
  if (!isApiUp)
    return {
      advice: `${isMissing ? 'Copy' : 'Correct it, or copy'} ${configFile} from another node, and restart the kubelet.`,
      commands: [],
    }
  return {
    advice: `${isMissing ? 'Restore' : 'Correct it, or restore'} it from the cluster's copy.`,
    commands: [
      `${sudo('kubectl', `--kubeconfig=${host.endpoint?.kubeconfig}`, '--namespace=kube-system', 'get', 'configmap', 'kubelet-config', '--output=jsonpath={.data.kubelet}')} | ${sudo('tee', `${configFile}.new`)} >/dev/null`,
      `${sudo('test', '-s', `${configFile}.new`)} && ${sudo('mv', '--backup=t', `${configFile}.new`, configFile)}`,
      restartKubelet,
    ],
  }
}

const kubeletStart: Rule = (host, { hosts }) => {
  const { state, startError, version, configFile } = host.kubelet
  // Without a configuration file, its defaults fail because of its unit.
  if (state !== 'missing' && (!startError || (version && !configFile))) return undefined
  const what = version ? `its configuration in ${configFile} is unusable` : 'its binary does not run'
  return {
    id: version ? 'kubelet-config' : 'kubelet-binary',
    link: 'kubelet',
    when: 'start',
    problem: `the kubelet on ${host.name} cannot start: ${state === 'missing' ? 'it has no unit' : what}`,
    evidence: quoted('It', startError),
    fix: version
      ? configFix(host, hosts.some(servesApi) && host.endpoint?.error === '')
      : { advice: "Reinstall the kubelet package in the cluster's version.", commands: [] },
  }
}

/** kubeadm's package installs the drop-in, so the kubelet loses it when that package is removed. */
const kubeletUnit: Rule = (host) => {
  const { program, configFile, hasKubeconfigFlag } = host.kubelet
  if (!program || configFile || hasKubeconfigFlag) return undefined
  const lines = [
    '[Service]',
    ...['/var/lib/kubelet/kubeadm-flags.env', '/etc/default/kubelet', '/etc/sysconfig/kubelet'].map(
      (file) => `EnvironmentFile=-${file}`,
    ),
    'ExecStart=',
    `ExecStart=${program} --kubeconfig=/etc/kubernetes/kubelet.conf --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS`,
  ]
  const folder = '/etc/systemd/system/kubelet.service.d'
  return {
    id: 'kubelet-unit',
    link: 'kubelet',
    when: host.kubelet.isListening ? whenPodsLack(host) : 'now',
    problem: `the kubelet on ${host.name} runs without kubeadm's configuration`,
    evidence: ['Its unit passes neither --config nor --kubeconfig, so 10-kubeadm.conf is missing.'],
    fix: {
      advice: 'Reinstall the kubeadm package, or write the file again.',
      commands: [
        sudo('mkdir', '-p', folder),
        `printf '%s\\n' ${lines.map(shellWord).join(' ')} | sudo tee ${folder}/10-kubeadm.conf`,
        ...reloadKubelet,
      ],
    },
  }
}

const staticPodPath: Rule = (host) => {
  const { staticPodPath: path, configFile } = host.kubelet
  const folder = '/etc/kubernetes/manifests'
  if (host.pods.length === 0 || !configFile || path === undefined || path === folder) return undefined
  return {
    id: 'static-pod-path',
    link: 'kubelet',
    when: whenPodsLack(host),
    problem: `the kubelet on ${host.name} does not run the manifests in ${folder}`,
    evidence: [`staticPodPath in ${configFile} is ${path || 'not set'}.`],
    fix: {
      advice: 'Point it at that directory.',
      commands: [
        ...edit(configFile, '-e', `$a staticPodPath: ${folder}`, '-e', '/^staticPodPath:/d'),
        restartKubelet,
      ],
    },
  }
}

const hostname: Rule = ({ name, hostname, kubelet }) => {
  if (!kubelet.nodeName || kubelet.nodeName === name) return undefined
  const refusal = kubelet.errors.findLast(
    (error) => error.includes(`system:node:${name}`) && error.includes(`"${kubelet.nodeName}"`),
  )
  return {
    id: 'hostname-changed',
    link: 'kubelet',
    when: refusal ? 'now' : 'boot',
    problem: `the node ${name} is not Ready: its kubelet calls itself ${kubelet.nodeName}`,
    evidence: [
      `Its certificate is for ${name}, and the host name is ${hostname}.`,
      ...quoted('The kubelet', refusal),
    ],
    fix: {
      advice: `Restore the host name, or give the kubelet --hostname-override=${name}.`,
      commands: [`echo ${shellWord(name)} | sudo tee /etc/hostname`, sudo('hostname', name), restartKubelet],
    },
  }
}

export const serviceRules: Rule[] = [
  ...[runtimeConfig, cgroupDriver, runtimeSocket],
  ...[kubeletStart, kubeletFlags, kubeletUnit, staticPodPath, hostname, units],
]
