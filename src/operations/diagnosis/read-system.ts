import { stoppedFolder } from '../../base/constants.ts'
import { type Answers, linesOf, type Probes, textOf } from '../../base/exec/probes.ts'
import type { Listener } from '../../core/diagnosis/facts.ts'

/** The facts about the operating system and its network. */

const distributions = {
  k3s: '/var/lib/rancher/k3s',
  RKE2: '/var/lib/rancher/rke2',
  k0s: '/var/lib/k0s',
  MicroK8s: '/var/snap/microk8s',
}

export const systemProbes: Probes = {
  uptime: 'ps -o etimes= -p 1',
  hostname: 'uname -n',
  // timedatectl would start a service.
  timeService: "pgrep -x 'chronyd|ntpd|systemd-timesyn'",
  addresses: 'ip -o address',
  devices: 'ip -brief address',
  route: 'ip -o route',
  listeners: 'ss -Hltnp',
  sockets: "ss -Hlx | grep -oE '/[^ ]+[.]sock'",
  processes: 'ps -e -o pid=,state=,unit:100=,ppid=,comm=',
  selinux: 'cat /sys/fs/selinux/enforce',
  stopped: `ls ${stoppedFolder} 2>/dev/null`,
  marks: `ls -d ${Object.values(distributions).join(' ')} /etc/systemd/system/holdfast-boot.service 2>/dev/null`,
}

function listenersIn(first: Answers): Listener[] {
  const processes = new Map(
    linesOf(first, 'processes')
      .map((line) => line.trim().split(/\s+/))
      .map(([pid, ...rest]) => [pid, rest]),
  )
  const found = linesOf(first, 'listeners').flatMap((line) => {
    const [, address = '', port, program = '', pid] =
      /^\S+ +\d+ +\d+ +(\S+):(\d+) .*?"([^"]*)",pid=(\d+)/.exec(line) ?? []
    const [state, unit] = processes.get(pid) ?? []
    const service = unit?.endsWith('.service') ? unit : undefined
    return port
      ? {
          address,
          port: Number(port),
          program,
          pid: Number(pid),
          isFrozen: /^t$/i.test(state ?? ''),
          unit: service,
          ownsUnit: service
            ? [...processes.values()].some((one) => one.slice(1).join(' ') === `${service} 1 ${program}`)
            : undefined,
        }
      : []
  })
  return [...new Map(found.map((one) => [`${one.pid} ${one.port}`, one])).values()]
}

export function systemIn(first: Answers) {
  const marks = linesOf(first, 'marks')
  return {
    hostname: textOf(first, 'hostname'),
    distribution: Object.entries(distributions).find(([, path]) => marks.includes(path))?.[0],
    isMachine: marks.some((path) => path.includes('holdfast-boot')),
    stopped: linesOf(first, 'stopped'),
    hasTimeService: first.get('timeService')?.ok,
    uptimeSeconds: Number(textOf(first, 'uptime')),
    addresses: [...new Set(textOf(first, 'addresses').match(/(?<= inet6? )(?!fe80)[\da-f.:]+/g))],
    downDevices: linesOf(first, 'devices').flatMap((line) => {
      const [name = '', state, ...own] = line.trim().split(/\s+/)
      return state === 'DOWN' && own.length > 0
        ? { device: name.replace(/@.*/, ''), addresses: own.map((one) => one.replace(/\/.*/, '')) }
        : []
    }),
    device: /^default .*?dev (\S+)|^[\d./]+ dev (\S+)/m.exec(textOf(first, 'route'))?.slice(1).find(Boolean),
    listeners: listenersIn(first),
    enforcesSelinux: textOf(first, 'selinux') === '1',
  }
}
