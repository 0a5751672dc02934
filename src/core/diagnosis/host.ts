import { andList } from '../../spec/nearest.ts'
import type { Disk, ExaminedHost } from './facts.ts'
import {
  ago,
  append,
  costs,
  edit,
  type Fault,
  into,
  isRescuable,
  keepCopy,
  printLines,
  quoted,
  type Rule,
  restartKubelet,
  stopEtcd,
  sudo,
  withHoldfast,
} from './finding.ts'
import { isBroken, isTroubled, linksOf, podOf } from './links.ts'
import { settingOf } from './settings.ts'

/** Faults of the operating system, its disks and its network. */

const messagesOf = ({ runtime, kubelet, pods }: ExaminedHost): { who: string; message: string }[] =>
  [...pods, kubelet, runtime].flatMap(({ name, crash, errors }) =>
    [crash, ...errors.toReversed()].map((message) => ({ who: name, message })),
  )

function logged(host: ExaminedHost, pattern: RegExp): string[] {
  const found = messagesOf(host).find(({ message }) => pattern.test(message))
  return quoted(found?.who ?? '', found?.message)
}

const megabytes = (bytes: number): string => `${Math.floor(bytes / 1e6)} MB`

/** etcd allocates each log file in advance. */
export const minFreeBytes = 64e6

/** /run is small, and the runtime writes little there. */
export const isFull = ({
  freeBytes,
  freeInodes = 1,
  mountPoint,
}: Pick<Disk, 'freeBytes' | 'freeInodes'> & Partial<Disk>): boolean =>
  freeBytes < (mountPoint === '/run' ? 1e6 : minFreeBytes) || freeInodes === 0

/** Databases and brokers call their journals NAME.log too, so outside /var/log the name must tell. */
const logPaths = [
  /^\/var\/log\/(syslog|messages|pods\/.*\.log|(.*\/)?[a-z][\w-]*\.log)[-.\d]*$/,
  /^\/run\/containerd\/.*\/log\.json$/,
  /[/_.-](debug|error|access|stdout|stderr)\.log[-.\d]*$/,
]

/** Databases keep data in /var/log too, and the law may require audit logs. */
const isLog = (path: string): boolean =>
  logPaths.some((pattern) => pattern.test(path)) &&
  !/audit|sql|maria|mongo|kafka|redo|raft|\/(wal|volumes)\//i.test(path)

function fullDisk(host: ExaminedHost, disk: Disk): Fault {
  const { mountPoint, paths, freeBytes, freeInodes, largest } = disk
  const logs = largest.filter(({ path }) => isLog(path))
  const sizes = largest.map(({ path, sizeBytes }) => `${path} (${megabytes(sizeBytes)})`)
  return {
    id: 'disk-full',
    link: 'host',
    when: 'now',
    problem: `${mountPoint} on ${host.name} is full`,
    evidence: [
      `It holds ${andList(paths)}, and has ${freeInodes === 0 ? 'no free inodes' : `${megabytes(freeBytes)} left`}.`,
      ...(sizes.length > 0 ? [`Its largest files are ${andList(sizes)}.`] : []),
      ...logged(host, /no space left/i),
    ],
    fix: {
      advice: `Free some space or grow the disk, but delete nothing in etcd's member directory.${logs.length > 0 ? ' This empties the largest logs.' : ''}`,
      commands:
        logs.length > 0
          ? [sudo('truncate', '--size=0', ...logs.map(({ path }) => path)), restartKubelet]
          : [
              `${sudo('du', '-xh', freeInodes === 0 ? '--inodes' : '--all', '--max-depth=3', mountPoint)} | sort -h | tail`,
            ],
      cost: logs.length > 0 ? 'The content of those logs is lost.' : costs.none,
    },
  }
}

const readOnlyDisk = (host: ExaminedHost, { mountPoint, paths }: Disk): Fault => ({
  id: 'disk-read-only',
  link: 'host',
  when: 'now',
  problem: `${mountPoint} on ${host.name} is read-only`,
  evidence: [`It holds ${andList(paths)}.`, ...logged(host, /read-only file system/i)],
  fix: {
    advice: 'If `sudo dmesg` shows I/O errors, copy the data and check the disk first. Then remount it.',
    commands: [sudo('mount', '-o', 'remount,rw', mountPoint), restartKubelet],
    cost: 'If the kernel has made it read-only after an error, more writes can damage it further.',
  },
})

const disks: Rule = (host) =>
  host.disks.flatMap((disk) =>
    disk.isReadOnly ? readOnlyDisk(host, disk) : isFull(disk) ? fullDisk(host, disk) : [],
  )

/** A first master bootstraps an empty cluster beneath the mount point, so this counts even if everything runs. */
const unmountedDisk: Rule = (host) => {
  const { unmounted, hasLog, isNew, isEmpty, folder, isMountDeclared } = host.etcd ?? {}
  if (!unmounted) return undefined
  const isRunning = podOf(host, 'etcd')?.isRunning
  // The cluster may have lived there for months, and the disk be blank or stale.
  const isInDoubt = hasLog && !(isNew && isEmpty)
  return {
    id: 'disk-unmounted',
    link: 'host',
    when: 'now',
    problem: `etcd's disk on ${host.name} is not mounted`,
    evidence: [
      `Nothing is mounted on ${unmounted}, and the host booted ${ago(host.uptimeSeconds)}.`,
      ...(hasLog
        ? [`${folder} has data beneath the mount point, from ${isNew ? 'this' : 'an earlier'} boot.`]
        : []),
    ],
    fix: {
      advice: isInDoubt
        ? `Find out which copy is current. Then mount the disk with etcd stopped, or remove ${unmounted} from /etc/fstab.`
        : `Attach the disk if it is missing, and mount it on ${unmounted}.${hasLog ? ' That hides whatever was written without it.' : ''}`,
      commands:
        isMountDeclared && !isInDoubt
          ? [...(isRunning ? stopEtcd : []), `${sudo('systemctl', 'start', unmounted)} && ${restartKubelet}`]
          : [],
      cost: hasLog ? 'What was written beneath the mount point stays there, hidden.' : costs.controlPlane,
    },
  }
}

const diskDropIn = '/etc/systemd/system/kubelet.service.d/etcd-disk.conf'

/**
 * Without `nofail`, a disk that is absent sends the boot to emergency mode, which has no SSH. Without the drop-in, etcd
 * would start empty. RHEL 8 ignores the mount option `x-systemd.required-by`.
 */
const manualMount: Rule = ({ name, etcd, isMachine }) => {
  if (!etcd?.manualMount || isMachine) return undefined
  const { mountPoint, source, type, isBind } = etcd.manualMount
  const entry = [source, mountPoint].map((path) => path.replaceAll(' ', '\\040')).join(' ')
  return {
    id: 'disk-not-in-fstab',
    link: 'host',
    when: 'boot',
    problem: `etcd on ${name} has no data: nothing mounts ${mountPoint}`,
    evidence: ['It is mounted now, but neither /etc/fstab nor a mount unit does that at boot.'],
    fix: {
      advice: 'Add it to /etc/fstab, and make the kubelet require it.',
      commands: isBind
        ? []
        : [
            into(diskDropIn, printLines(['[Unit]', `RequiresMountsFor="${mountPoint}"`]), '644'),
            keepCopy('/etc/fstab'),
            append('/etc/fstab', printLines([`${entry} ${type} nofail 0 2`])),
          ],
      cost: `${costs.none} If the disk is absent at a boot, the kubelet does not start.`,
    },
  }
}

const changedAddress: Rule = (host, facts) => {
  const { name, addresses, device, etcd } = host
  const old = etcd?.address ?? ''
  if (!/^[1-9][\d.]+$/.test(old) || addresses.length === 0 || addresses.includes(old)) return undefined
  if (settingOf(host, 'etcd', '--advertise-client-urls')?.earlier) return undefined
  const isBound = host.settings.some(
    ({ key, value }) => /^--listen-\w+-urls$/.test(key) && value?.includes(`//${old}:`),
  )
  // Behind NAT, a host advertises an address that it does not have.
  if (!isBound && !isTroubled(host)) return undefined
  const own = addresses.filter((one) => /^(?!127\.)[\d.]+$/.test(one))
  const giveBack = `If no other machine has ${old} now, give it back to this host, also in its network configuration or DHCP.`
  const subnetOf = (address: string): string => address.replace(/\d+$/, '')
  return {
    id: 'address-changed',
    link: 'host',
    // etcd and the apiserver keep their sockets, and still respond on loopback.
    when: isTroubled(host) ? 'now' : 'boot',
    problem: `${name} no longer has the address ${old}`,
    evidence: [
      `Its manifests, certificates and etcd member use ${old}, but it has ${andList(own) || 'no address'}.`,
      ...logged(host, /cannot assign requested address/),
    ],
    fix: isRescuable(facts)
      ? {
          advice: `${giveBack} Otherwise move the cluster to the new address.`,
          // Another network may be only what is left after a link has failed.
          commands: withHoldfast(
            facts,
            'recover',
            own.some((one) => subnetOf(one) === subnetOf(old)) ? '--yes' : '',
          ),
          cost: 'No data is lost. After a move, kubeconfigs that have the old address stop working.',
        }
      : {
          advice: giveBack,
          commands: [sudo('ip', 'address', 'add', `${old}/32`, 'dev', device ?? 'lo'), restartKubelet],
          cost: 'If another machine has the address, both become unreachable at times.',
        },
  }
}

/** An interface that is down keeps its addresses, so etcd listens there all the same. */
const downInterfaces: Rule = ({ name, downDevices = [], etcd, apiserver }) =>
  downDevices
    .filter(({ addresses }) =>
      addresses.some((one) => ['127.0.0.1', etcd?.address, apiserver?.advertiseAddress].includes(one)),
    )
    .map(
      ({ device, addresses }): Fault => ({
        id: 'interface-down',
        link: 'host',
        when: 'now',
        problem: `the interface ${device} on ${name} is down`,
        evidence: [`It has ${andList(addresses)}, which the control plane uses.`],
        fix: {
          advice: 'Bring it up.',
          commands: [sudo('ip', 'link', 'set', device, 'up'), restartKubelet],
          cost: costs.services,
        },
      }),
    )

const selinux: Rule = (host) => {
  const denied = host.pods.flatMap(({ name, crash, startError }) =>
    quoted(
      name,
      [crash, startError].find((error) => /permission denied/i.test(error ?? '')),
    ),
  )
  const isDown = linksOf(host).some(({ link, state }) => state === 'fails' && link !== 'endpoint')
  if (!host.enforcesSelinux || denied.length === 0 || !isDown) return undefined
  return {
    id: 'selinux',
    link: 'host',
    when: 'now',
    problem: `SELinux on ${host.name} denies the control plane its files`,
    evidence: [`It is enforcing, and the host booted ${ago(host.uptimeSeconds)}.`, ...denied],
    fix: {
      advice: 'Make it permissive, as kubeadm expects, or label the files for containers.',
      commands: [
        sudo('setenforce', '0'),
        ...edit('/etc/selinux/config', 's/^SELINUX=enforcing/SELINUX=permissive/'),
        restartKubelet,
      ],
      cost: 'SELinux then protects nothing on this host.',
    },
  }
}

const frozen: Rule = (host) =>
  host.listeners.flatMap(({ program, pid, isFrozen, port }): Fault[] => {
    const link = port === 10_250 ? 'kubelet' : host.pods.find((pod) => pod.port === port)?.component
    if (!isFrozen || !link) return []
    const problem = `${link} on ${host.name} is suspended`
    const fix = { advice: 'Resume it.', commands: [sudo('kill', '-CONT', String(pid))], cost: costs.none }
    const evidence = [`A signal or a debugger has stopped ${program} (PID ${pid}).`]
    return [{ id: 'suspended', link, when: 'now', problem, evidence, fix }]
  })

const swap: Rule = (host) => {
  const { active, inFstab, units } = host.swap
  const isCause = active.length > 0 && isBroken(host, 'kubelet')
  if (!host.kubelet.failSwapOn || (!isCause && inFstab.length + units.length === 0)) return undefined
  const enabled = [
    ...inFstab.map(({ line, source }) => `line ${line} of /etc/fstab enables ${source}`),
    ...units.map((unit) => `systemd starts ${unit}`),
  ]
  const how = enabled.join(', ') || `the kernel swaps to ${andList(active)}`
  return {
    id: 'swap',
    link: 'kubelet',
    when: isCause ? 'now' : 'boot',
    problem: `the kubelet on ${host.name} cannot start: swap is on`,
    evidence: [`The host booted ${ago(host.uptimeSeconds)}, and ${how}.`],
    fix: {
      advice: 'Turn swap off for good.',
      commands: [
        ...(active.length > 0 ? [sudo('swapoff', '-a')] : []),
        ...(inFstab.length > 0
          ? edit('/etc/fstab', inFstab.map(({ line }) => `${line}s/^#*/#/`).join(';'))
          : []),
        // systemd also finds a swap partition that /etc/fstab does not list.
        sudo('systemctl', 'mask', 'swap.target', ...units),
        ...(isCause ? [restartKubelet] : []),
      ],
      cost: 'Whatever is swapped out must fit into memory.',
    },
  }
}

export const hostRules: Rule[] = [
  unmountedDisk,
  disks,
  changedAddress,
  downInterfaces,
  selinux,
  frozen,
  swap,
  manualMount,
]
