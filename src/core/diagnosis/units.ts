import { andList } from '../../spec/nearest.ts'
import { changedAgo, isRecent } from './changes.ts'
import { clear, editFix, restarts } from './edits.ts'
import type { ExaminedHost, Unit } from './facts.ts'
import {
  ago,
  costs,
  type Fault,
  into,
  nameOf,
  printLines,
  quoted,
  type Rule,
  reloadUnits,
  restartKubelet,
  sudo,
  whenPodsLack,
} from './finding.ts'
import { isBroken } from './links.ts'
import { placeOf } from './settings.ts'

/** systemd must be able to load the units of the runtime and the kubelet, and must start them. */

type Service = 'runtime' | 'kubelet'

const changedFiles = (host: ExaminedHost, link: Service): string[] =>
  [
    ...new Set(
      host.settings.flatMap(({ consumer, syntax, file }) =>
        consumer === link && syntax === 'unit' ? file : [],
      ),
    ),
  ].filter((file) => isRecent(host, file))

const unitLines = (program: string): string[] => [
  ...['[Unit]', 'After=network.target', 'StartLimitIntervalSec=0', '[Service]', `ExecStart=${program}`],
  ...(program.endsWith('kubelet')
    ? []
    : ['Type=notify', 'Delegate=yes', 'KillMode=process', 'TasksMax=infinity', 'OOMScoreAdjust=-999']),
  ...['Restart=always', 'RestartSec=5', '[Install]', 'WantedBy=multi-user.target'],
]

/** systemd takes an empty file for a masked unit, which `systemctl unmask` does not mend. */
function unitFile(
  host: ExaminedHost,
  link: Service,
  { name, state, loadError, isMasked, damagedFile }: Unit,
): Fault | undefined {
  const file = host.paths.find(({ path, type }) => path.endsWith(`/${name}.service`) && type === 'file')
  const isEmpty = isMasked && file?.sizeBytes === 0
  const isUnknownRuntime = link === 'runtime' && host.runtime.sockets.length > 0
  const isDamaged = damagedFile?.endsWith('.service')
  if (!isEmpty && !loadError && !isDamaged && (state !== 'missing' || isUnknownRuntime)) return undefined
  const program = host.paths.find(({ path, version }) => path.endsWith(`/${name}`) && version)?.path
  const why = isEmpty
    ? `${file.path} is empty`
    : isDamaged
      ? `${damagedFile} is not text`
      : loadError
        ? `systemd cannot load ${name}.service`
        : `${name}.service is missing`
  const canWrite = program && (name === 'kubelet' || name === 'containerd')
  const own = `/etc/systemd/system/${name}.service`
  return {
    id: link === 'runtime' ? 'runtime-missing' : 'kubelet-unit',
    link,
    when: 'start',
    problem: `${nameOf(host, link)} on ${host.name} cannot start: ${why}`,
    evidence: quoted('systemd', loadError),
    fix: {
      advice: `Install its package again${canWrite ? ', or write a plain unit, as here' : ''}.`,
      commands: canWrite
        ? [
            ...clear(host, own),
            into(own, printLines(unitLines(program)), '644'),
            sudo('systemctl', 'enable', name),
            ...restarts(host, [link]),
          ]
        : [],
      cost: `Your own changes to the unit's main file are lost. Its drop-ins still apply.`,
    },
  }
}

/** A new main file does not help if a drop-in is what systemd rejects. */
function badDropIn(host: ExaminedHost, link: Service, { loadError, whyStopped }: Unit): Fault | undefined {
  const changed = changedFiles(host, link).filter((file) => /\.service\.d\/(?!10-kubeadm)/.test(file))
  if (!loadError || changed.length === 0) return undefined
  return {
    id: `${link}-unit`,
    link,
    when: 'start',
    problem: `${nameOf(host, link)} on ${host.name} cannot start: systemd rejects its unit since ${andList(changed)} changed`,
    evidence: quoted('systemd', whyStopped ?? loadError),
    fix: {
      advice: 'Correct the drop-in, or move it aside.',
      commands: [...changed.flatMap((file) => clear(host, file)), ...restarts(host, [link])],
      cost: 'Its settings no longer apply.',
    },
  }
}

/** A unit does not start without its conditions, and the units that it requires. */
function unmetDemand(host: ExaminedHost, link: Service, unit: Unit): Fault | undefined {
  const isUnmet = (name: string): boolean =>
    name !== `${host.runtime.name}.service` &&
    host.neededUnits.some(
      (one) =>
        one.name === name.replace(/\.service$/, '') &&
        (one.isMasked || one.state === 'missing' || one.state === 'crashing'),
    )
  const found = host.settings.flatMap((setting) => {
    const { consumer, key, value } = setting
    if (consumer !== link || !setting.line) return []
    if (/^(Condition|Assert)/.test(key) && unit.isSkipped)
      return { setting, left: [], why: `${key}=${value ?? '…'} is not met` }
    const names = /^(Requires|Requisite|BindsTo)$/.test(key) ? (value?.split(/\s+/) ?? []) : []
    const unmet = names.filter(isUnmet)
    const why = `it requires ${andList(unmet)}, which does not start`
    return unmet.length > 0 ? { setting, left: names.filter((name) => !unmet.includes(name)), why } : []
  })
  const [first] = found
  if (!first || host.isMachine) return undefined
  // Without its disk, the service would start on an empty directory.
  const isDisk = found.some(({ setting }) => /\.mount\b|IsMountPoint/.test(`${setting.key} ${setting.value}`))
  const advice = 'Provide what the unit demands, and start it'
  const fix =
    !isDisk &&
    editFix(
      host,
      found.map(({ setting, left }) => ({ setting, to: left.join(' ') || null })),
    )
  return {
    id: `${link}-unit`,
    link,
    when: 'start',
    problem: `${nameOf(host, link)} on ${host.name} does not start: ${first.why}`,
    evidence: found.map(({ setting }) => `See ${placeOf(setting)}.`),
    fix: fix
      ? { ...fix, advice: `${advice}. Or do without: ${fix.advice}` }
      : { advice: `${advice}.`, commands: [], cost: costs.services },
  }
}

/** `systemctl start` would wait too. Without a disk that it waits for, the service would start on an empty directory. */
function queuedStart(host: ExaminedHost, link: Service, { name, waitsFor = [] }: Unit): Fault | undefined {
  const others = waitsFor.filter((unit) => unit !== `${host.runtime.name}.service`)
  if (others.length === 0) return undefined
  const isDisk = others.some((unit) => /\.(mount|device)$|fsck|crypt|lvm|iscsi|multipath/.test(unit))
  return {
    id: `${link}-unit`,
    link,
    when: 'now',
    problem: `${nameOf(host, link)} on ${host.name} does not start: systemd still waits for ${andList(others)}`,
    evidence: [`Its start is queued, and the host booted ${ago(host.uptimeSeconds)}.`],
    fix: {
      advice: `Find out what that unit waits for.${isDisk ? '' : ' If the node works without it, start without waiting.'}`,
      commands: isDisk ? [] : [sudo('systemctl', 'start', '--job-mode=ignore-dependencies', name)],
      cost: 'Pods that need what that unit provides fail, and the next boot waits again.',
    },
  }
}

function unitState(host: ExaminedHost, link: Service, unit: Unit): Fault | undefined {
  const { name, state, isMasked, startsAtBoot } = unit
  const isStopped = state === 'stopped'
  if (state === 'missing' || (!isStopped && startsAtBoot)) return undefined
  const changed = isStopped && startsAtBoot ? changedFiles(host, link) : []
  const boot = isMasked ? 'masked' : startsAtBoot ? 'enabled' : 'not enabled'
  return {
    id: `${link}-${isStopped ? 'stopped' : 'disabled'}`,
    link,
    when: isStopped ? 'now' : 'boot',
    outlastsBoot: !startsAtBoot,
    problem: `${nameOf(host, link)} on ${host.name} ${isStopped ? 'is stopped' : 'does not start'}`,
    evidence: [
      `Its unit is ${boot}, and the host booted ${ago(host.uptimeSeconds)}.`,
      ...quoted('systemd', unit.whyStopped),
      ...changed.flatMap((file) => changedAgo(host, file)),
    ],
    fix: {
      advice: isStopped
        ? `Start it.${unit.whyStopped && startsAtBoot ? ' Correct what systemd names too, or it stays stopped after the next boot.' : ''}`
        : 'Enable it.',
      commands: [
        ...(isMasked ? [sudo('systemctl', 'unmask', name)] : []),
        ...(startsAtBoot ? [] : [sudo('systemctl', 'enable', name)]),
        ...(isStopped ? [sudo('systemctl', 'start', name)] : []),
      ],
      cost: costs.services,
    },
  }
}

const units: Rule = (host) =>
  (['runtime', 'kubelet'] as const).flatMap(
    (link) =>
      badDropIn(host, link, host[link]) ??
      unitFile(host, link, host[link]) ??
      unmetDemand(host, link, host[link]) ??
      queuedStart(host, link, host[link]) ??
      unitState(host, link, host[link]) ??
      [],
  )

/** kubeadm's package installs the drop-in, so the kubelet loses it when that package is removed. */
const kubeletUnit: Rule = (host) => {
  const { program, configFile, hasKubeconfigFlag } = host.kubelet
  const isDamaged = host.kubelet.damagedFile?.endsWith('/10-kubeadm.conf')
  if (!program || (!isDamaged && (configFile || hasKubeconfigFlag))) return undefined
  const starts = host.settings.filter(({ consumer, key }) => consumer === 'kubelet' && key === 'ExecStart')
  // systemd reads drop-ins in the order of their names.
  const name = starts.some(({ file }) => /\.d\/(?!0|10-kubeadm)/.test(file))
    ? 'zz-kubeadm.conf'
    : '10-kubeadm.conf'
  const lines = [
    '[Service]',
    ...['/var/lib/kubelet/kubeadm-flags.env', '/etc/default/kubelet', '/etc/sysconfig/kubelet'].map(
      (file) => `EnvironmentFile=-${file}`,
    ),
    'ExecStart=',
    `ExecStart=${program} --kubeconfig=/etc/kubernetes/kubelet.conf --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS`,
  ]
  const own = `/etc/systemd/system/kubelet.service.d/${name}`
  return {
    id: 'kubelet-unit',
    link: 'kubelet',
    when: isBroken(host, 'kubelet') ? 'now' : whenPodsLack(host),
    problem: `the kubelet on ${host.name} runs without kubeadm's configuration`,
    evidence: [
      isDamaged
        ? `${host.kubelet.damagedFile} is not text.`
        : 'Its unit passes neither --config nor --kubeconfig, so 10-kubeadm.conf is missing, empty or overridden.',
    ],
    fix: {
      advice: 'Reinstall the kubeadm package, or write the file again.',
      commands: [...clear(host, own), into(own, printLines(lines), '644'), reloadUnits, restartKubelet],
      cost: `Your own settings in ${own} no longer apply. Running containers keep running.`,
    },
  }
}

export const unitRules: Rule[] = [kubeletUnit, units]
