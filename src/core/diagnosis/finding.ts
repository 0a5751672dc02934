import { kubernetes } from '../../base/constants.ts'
import { compareVersions } from '../../spec/kubernetes-version.ts'
import { counted } from '../../spec/nearest.ts'
import type { ExaminedHost, Facts } from './facts.ts'
import type { Link } from './settings.ts'

export interface Fix {
  advice: string
  /** Those that begin with `holdfast` run on the workstation, and the others on the host. */
  commands: string[]
  /** What following it loses or interrupts. */
  cost: string
}

/** Begins the cost of a fix that goes on to name what it restarts. */
export const noLoss = 'Nothing is lost.'

export const costs = {
  none: 'Nothing is lost, and nothing restarts.',
  services: 'Nothing is lost. Running containers keep running.',
  controlPlane: 'Nothing is lost. The control plane on this host may restart.',
} as const

/** What a rule has found on one host. */
export interface Fault {
  /** Stable, in kebab-case. */
  id: string
  link: Link
  /**
   * `now` is broken now, and `boot` will be after a reboot. `start` keeps the link from starting: it is the cause if the
   * link is down, and otherwise waits for the next reboot.
   */
  when: 'now' | 'start' | 'boot'
  /** For a fault of `now`: it is still there after a reboot. */
  outlastsBoot?: boolean | undefined
  /** The file that is at fault. */
  path?: string | undefined
  /** Completes "The API is down because …". */
  problem: string
  evidence: string[]
  fix: Fix
}

export type Rule = (host: ExaminedHost, facts: Facts) => Fault | readonly Fault[] | undefined

/** Paths and names come from the host, and must stay single words. */
export const shellWord = (word: string): string =>
  /^[\w@:=,+./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`

export const sudo = (...words: string[]): string => ['sudo', ...words.map(shellWord)].join(' ')

/** Text as a part of an extended regular expression, and of a replacement, between the delimiters # or /. */
export const sedPattern = (text: string): string => text.replaceAll(/[\\#/.*[^$()+?{|]/g, '\\$&')
export const sedText = (text: string): string => text.replaceAll(/[\\#&]/g, '\\$&')

/** The sed command that replaces exactly this text. */
export const replace = (old: string, next: string): string => `s#${sedPattern(old)}#${sedText(next)}#`

export const keptSuffix = '.before-fix'

/** kubelet would run a copy that is next to a manifest. */
const keptPath = (file: string): string => `${file.replace('/manifests/', '/')}${keptSuffix}`

export const keepCopy = (file: string): string => sudo('cp', '-p', '--backup=t', file, keptPath(file))
export const moveAside = (file: string): string => sudo('mv', '-T', '--backup=t', file, keptPath(file))

/** Edits a file with sed, and keeps a copy. */
export const edit = (file: string, ...scripts: string[]): string[] => [
  keepCopy(file),
  sudo('sed', '-i', '-E', ...scripts.flatMap((script) => ['-e', script]), file),
]

export const printLines = (lines: readonly string[]): string =>
  `printf '%s\\n' ${lines.map(shellWord).join(' ')}`

/** Writes the output of a command to a file, and fails if there is none. */
export const into = (file: string, command: string, mode = '600'): string =>
  `${command} | ${sudo('install', '-D', '-m', mode, '/dev/stdin', file)}${command.startsWith('printf ') ? '' : ` && ${sudo('test', '-s', file)}`}`

/** Adds the output of a command to a file, whose last line may lack its end. */
export const append = (file: string, command: string): string =>
  `{ echo; ${command}; } | ${sudo('tee', '-a', file)} >/dev/null`

/** This also ends kubelet's backoff, and makes it read a manifest that has changed while the API was down. */
export const restartKubelet = sudo('systemctl', 'restart', 'kubelet')

/** One command that stops at the first failure, also when it is pasted. */
export const inOrder = (commands: readonly string[]): string =>
  commands.map((command) => (command.includes(' || ') ? `{ ${command}; }` : command)).join(' && ')

export const reloadUnits = sudo('systemctl', 'daemon-reload')

/** An application may run its own etcd, but not in the host's network. pkill sees 15 characters of a name. */
export const restartPods = (...programs: string[]): string =>
  `${sudo('pkill', '--ns=1', '--nslist=net', '-x', programs.map((name) => name.slice(0, 15)).join('|'))} || true`

export const stopEtcd = [sudo('systemctl', 'stop', 'kubelet'), restartPods('etcd', 'kube-apiserver')]

/** The commands that run one of Holdfast's on this cluster. */
export const withHoldfast = ({ cluster, adoption }: Facts, command: string, flags = ''): string[] => [
  ...(adoption ? [adoption] : []),
  ['holdfast', command, cluster, flags].filter(Boolean).join(' '),
]

/** Whether `host adopt` would accept the cluster without its API, which a rescue needs. */
export const isRescuable = ({ hosts }: Facts): boolean =>
  hosts.some(
    ({ isMachine, etcd, files, kubelet }) =>
      !isMachine &&
      etcd &&
      files.includes('pki/ca.key') &&
      compareVersions(kubelet.version ?? kubernetes.oldestAdopted, kubernetes.oldestAdopted) >= 0,
  )

export function ago(seconds: number): string {
  const units = { day: 86_400, hour: 3_600, minute: 60 }
  const [unit, size] = Object.entries(units).find(([, one]) => seconds >= 2 * one) ?? ['second', 1]
  return `${counted(Math.max(0, Math.round(seconds / size)), unit)} ago`
}

export const quoted = (who: string, message: string | undefined): string[] =>
  message ? [`${who} says: ${message}`] : []

/** For a fault that leaves its own link running, and shows only in pods that do not start. */
export const whenPodsLack = ({ pods }: ExaminedHost): Fault['when'] =>
  pods.some(({ isRunning, crash }) => isRunning === false && !crash) ? 'now' : 'boot'

/** `the kubelet`, `containerd`, `etcd`. */
export const nameOf = ({ runtime }: ExaminedHost, link: Link): string =>
  ({ kubelet: 'the kubelet', runtime: runtime.name, sandbox: 'pods', endpoint: 'kubectl' })[link as string] ??
  link
