import { kubernetes } from '../../base/constants.ts'
import { compareVersions } from '../../spec/kubernetes-version.ts'
import { counted } from '../../spec/nearest.ts'
import { masterManifests } from '../plan/host-node.ts'
import type { Facts, HostFacts } from './facts.ts'

/** Each depends on earlier ones. */
export const links = ['host', 'runtime', 'kubelet', ...masterManifests, 'endpoint'] as const
export type Link = (typeof links)[number]

export interface Fix {
  advice: string
  /** Those that begin with `holdfast` run on the workstation, and the others on the host. */
  commands: string[]
}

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
  /** Completes "The API is down because …". */
  problem: string
  evidence: string[]
  fix: Fix
}

export type Rule = (host: HostFacts, facts: Facts) => Fault | readonly Fault[] | undefined

/** Paths and names come from the host, and must stay single words. */
export const shellWord = (word: string): string =>
  /^[\w@:=,+./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`

export const sudo = (...words: string[]): string => ['sudo', ...words.map(shellWord)].join(' ')

/** The sed command that replaces exactly this text. */
export const replace = (old: string, next: string): string =>
  `s#${old.replaceAll(/[\\#.*[^$]/g, '\\$&')}#${next.replaceAll(/[\\#&]/g, '\\$&')}#`

export const keptSuffix = '.before-fix'

/** kubelet would run a copy that is next to a manifest. */
const keptPath = (file: string): string => `${file.replace('/manifests/', '/')}${keptSuffix}`

export const keepCopy = (file: string): string => sudo('cp', '-p', '--backup=t', file, keptPath(file))
export const moveAside = (file: string): string => sudo('mv', '--backup=t', file, keptPath(file))

/** Edits a file with sed, and keeps a copy. */
export const edit = (file: string, ...sed: string[]): string[] => [
  keepCopy(file),
  sudo('sed', '-i', ...sed, file),
]

/** This also ends kubelet's backoff, and makes it read a manifest that has changed while the API was down. */
export const restartKubelet = sudo('systemctl', 'restart', 'kubelet')

/** An application may run its own etcd, but not in the host's network. pkill sees 15 characters of a name. */
export const restartPods = (...programs: string[]): string =>
  `${sudo('pkill', '--ns=1', '--nslist=net', '-x', programs.map((name) => name.slice(0, 15)).join('|'))} || true`

export const stopEtcd = [sudo('systemctl', 'stop', 'kubelet'), restartPods('etcd', 'kube-apiserver')]

/** The commands that run one of Holdfast's on this cluster. */
export const withHoldfast = ({ cluster, adoption }: Facts, command: string, flags = ''): string[] => [
  ...(adoption ? [adoption] : []),
  ['holdfast', command, cluster, flags].filter(Boolean).join(' '),
]

/** Whether `host adopt` would accept the cluster without its API, which Holdfast's repairs need. */
export const isRepairable = ({ hosts }: Facts): boolean =>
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
export const whenPodsLack = ({ pods }: HostFacts): Fault['when'] =>
  pods.some(({ isRunning, crash }) => isRunning === false && !crash) ? 'now' : 'boot'
