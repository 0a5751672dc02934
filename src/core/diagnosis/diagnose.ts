import { addressRules } from './addresses.ts'
import { certificateRules } from './certificates.ts'
import { changesOn, type HostChange } from './changes.ts'
import { encryptionKeys } from './encryption.ts'
import { endpointRules } from './endpoint.ts'
import { type DataState, dataStateOf, etcdRules } from './etcd.ts'
import type { ExaminedHost, Facts } from './facts.ts'
import { ago, costs, type Fault, type Fix, quoted, type Rule, sudo, withHoldfast } from './finding.ts'
import { firewallRules } from './firewall.ts'
import { hostRules } from './host.ts'
import {
  dependenciesOf,
  hostAt,
  isApiUp,
  isBroken,
  type LinkState,
  linksOf,
  ownErrorOf,
  podOf,
  servesApi,
} from './links.ts'
import { isAboutOthers, ownFault, refusals, rejectedSetting } from './own-errors.ts'
import { podRules } from './pods.ts'
import { referenceFaults } from './references.ts'
import { serviceRules } from './services.ts'
import { type Link, links } from './settings.ts'
import { unitRules } from './units.ts'

/** Decides why a cluster is down, and what its next reboot would break. Pure. */

export interface Finding extends Omit<Fault, 'when' | 'path' | 'outlastsBoot'> {
  host: string
}

export interface Diagnosis {
  isApiUp: boolean
  /** In the order in which to fix them. One that nothing explains has the ID `unknown`. */
  causes: Finding[]
  /** What is broken only because of those. */
  consequences: string[]
  nextBoot: Finding[]
  etcdData: { host: string; folder: string; state: DataState }[]
  chain: (Pick<LinkState, 'link' | 'state' | 'evidence'> & { host: string })[]
  /** The same in sentences. */
  checked: string[]
  /** On the hosts where something fails, since their control plane last started and served. Newest first. */
  changes: HostChange[]
}

const rules: Rule[] = [
  ...hostRules,
  ...certificateRules,
  referenceFaults,
  ...serviceRules,
  ...unitRules,
  refusals,
  ...podRules,
  ...addressRules,
  ...firewallRules,
  encryptionKeys,
  ...etcdRules,
  ...endpointRules,
]

const reset = (host: ExaminedHost, facts: Facts): Fault => ({
  id: 'reset',
  link: 'host',
  when: 'now',
  problem: `${host.name} has no Kubernetes configuration`,
  evidence: [
    '/etc/kubernetes has no kubelet.conf and no control plane, as after `kubeadm reset` or before `kubeadm init`.',
  ],
  fix: {
    advice: facts.hosts.some(({ role }) => role === 'master')
      ? 'Remove its old etcd member, and join it again.'
      : 'If the cluster has other masters, diagnose one of those. Otherwise restore /etc/kubernetes and etcd from a backup. Do not run `kubeadm init` over what is left.',
    commands: [],
    cost: 'A restore loses what was written since the backup.',
  },
})

const stoppedLinks: Record<string, Link> = { containerd: 'runtime', 'etcd-main': 'etcd' }

const onPurpose = (host: ExaminedHost, facts: Facts): Fault[] =>
  host.stopped.flatMap((name) => {
    const link = stoppedLinks[name] ?? links.find((one) => one === name)
    const fix = {
      advice: 'Start it again.',
      commands: withHoldfast(facts, 'component start'),
      cost: costs.none,
    }
    const problem = `${name} on ${host.name} was stopped with \`holdfast component stop\``
    return link ? { id: 'stopped-on-purpose', link, when: 'now' as const, problem, evidence: [], fix } : []
  })

/** A machine's agent would overwrite a change to its files, and its group replaces it instead. */
function fixOnMachine({ name }: ExaminedHost, facts: Facts, fix: Fix): Fix {
  if (fix.commands.some((command) => command.startsWith('holdfast '))) return fix
  return {
    advice: `Holdfast restarts or replaces ${name} by itself where that is safe. See what it is waiting for.`,
    commands: withHoldfast(facts, 'get machines'),
    cost: costs.none,
  }
}

/** Any fix may start etcd, which would bootstrap an empty cluster if its data is not there yet. */
function heldBack(fault: Fault, all: readonly Fault[]): Fault {
  const lack = all.find(({ id }) => id === 'etcd-data-missing' || id === 'disk-unmounted')
  if (!lack || lack === fault) return fault
  return {
    ...fault,
    fix: { advice: "Bring etcd's data back first, and then diagnose again.", commands: [], cost: costs.none },
  }
}

/** The fix that is safe on this host, given its other faults. */
function guarded(host: ExaminedHost, facts: Facts, fault: Fault, all: readonly Fault[]): Fault {
  const held = heldBack(fault, all)
  return host.isMachine ? { ...held, fix: fixOnMachine(host, facts, held.fix) } : held
}

function faultsOn(host: ExaminedHost, facts: Facts): Fault[] {
  if (host.role === 'none') return host.isMachine ? [] : [reset(host, facts)]
  const stopped = onPurpose(host, facts)
  const found = rules
    .flatMap((rule) => rule(host, facts) ?? [])
    .filter(({ id, link }) => !id.endsWith('-stopped') || !stopped.some((one) => one.link === link))
  return [...stopped, ...distinct(host, found).map((fault) => guarded(host, facts, fault, found))]
}

/** The runtime and the kubelet start without some of what their pods need. */
const isCause = (host: ExaminedHost, { when, link }: Fault): boolean =>
  when === 'now' ||
  (when === 'start' &&
    (isBroken(host, link) || ((link === 'runtime' || link === 'kubelet') && isBroken(host, 'sandbox'))))

/** A file that several links read is one fault, and so are the files of one volume, which have one fix. */
function distinct(host: ExaminedHost, faults: readonly Fault[]): Fault[] {
  const rank = (fault: Fault): number => (isCause(host, fault) ? 0 : links.length) + links.indexOf(fault.link)
  const isSame = (one: Fault, other: Fault): boolean =>
    (one.path !== undefined && one.path === other.path) ||
    (one.fix.commands.some((command) => command.includes('sed ')) &&
      one.fix.commands.join() === other.fix.commands.join())
  const ranked = faults.toSorted((one, other) => rank(one) - rank(other))
  return faults.filter((fault) => (ranked.find((other) => isSame(fault, other)) ?? fault) === fault)
}

const findingOf = (host: ExaminedHost, { id, link, problem, evidence, fix }: Fault): Finding => ({
  ...{ id, link, problem, evidence, fix },
  host: host.name,
})

function unknown(host: ExaminedHost, { link, subject, evidence }: LinkState): Finding {
  const pod = host.pods.find(({ component }) => component === link)
  const log =
    link === 'runtime' ? host.runtime : link === 'kubelet' || link === 'sandbox' ? host.kubelet : pod
  const error = ownErrorOf(host, link) || log?.errors.at(-1)
  const [event, sinceSeconds] =
    pod && pod.ageSeconds < host.uptimeSeconds
      ? ['its manifest changed', pod.ageSeconds]
      : ['the host booted', host.uptimeSeconds]
  const unit = link === 'runtime' ? host.runtime.name : 'kubelet'
  return {
    id: 'unknown',
    link,
    host: host.name,
    problem: `${subject} ${evidence}`,
    evidence: [
      'Holdfast does not know why.',
      ...quoted('Its last error', error || undefined).map((line) => line.replace(' says:', ' is:')),
      ...(pod?.errors ?? [])
        .filter((one) => one !== error && !isAboutOthers(one))
        .slice(-3)
        .map((one) => `It also logs: ${one}`),
      ...(sinceSeconds < 120 ? [`It may still be starting: ${event} ${ago(sinceSeconds)}.`] : []),
    ],
    fix: {
      advice: 'Read its log. To report this, attach the output of `host diagnose -o json`.',
      commands: [
        pod?.crash || pod?.isRunning
          ? sudo('sh', '-c', `tail /var/log/pods/kube-system_${link}-*/*/*.log`)
          : sudo('journalctl', '--no-pager', '--lines=50', `--unit=${unit}`),
      ],
      cost: costs.none,
    },
  }
}

/** Whether something else that is broken explains this link. etcd and the endpoint also depend on other hosts. */
function isExplained(host: ExaminedHost, link: Link, facts: Facts, causes: readonly Finding[]): boolean {
  const needed = dependenciesOf(host, link)
  const isBeneath = (cause: Finding): boolean => cause.host === host.name && needed.includes(cause.link)
  if (causes.some(isBeneath) || needed.some((one) => isBroken(host, one))) return true
  // Pods that do not start for reasons of their own are no sign of a common one.
  if (link === 'sandbox')
    return causes.some(
      (cause) => cause.host === host.name && cause.id !== 'unknown' && !ownErrorOf(host, link),
    )
  if (link === 'etcd' && podOf(host, 'etcd')?.isRunning)
    return (
      causes.some((cause) => cause.link === 'etcd' || cause.link === 'host') ||
      facts.hosts.some((other) => other.etcd && !podOf(other, 'etcd')?.isRunning)
    )
  if (link !== 'endpoint') return false
  // Without etcd, an apiserver that has restarted forbids everything, wherever the request comes from.
  if (!facts.hosts.some(servesApi) && facts.hosts.some((other) => isBroken(other, 'etcd'))) return true
  const holder = hostAt(facts, host.endpoint?.addresses?.[0] ?? '')
  if (causes.some((cause) => cause.host === holder?.name && cause.link === 'host')) return true
  const masters = holder ? [holder] : facts.hosts.filter(({ role }) => role === 'master')
  return masters.length > 0 && masters.every((one) => isBroken(one, 'kube-apiserver'))
}

const waitsForApi = ({ fix }: Finding): boolean =>
  fix.commands.some((command) => /^holdfast (recover|certs renew)( |$)/.test(command))

/** The order of the chain, except that a fix that waits for the API follows the commands that the API needs too. */
function inFixOrder(causes: readonly Finding[], hosts: readonly ExaminedHost[]): Finding[] {
  // A worker or a controller cannot take the API down.
  const rank = ({ host, link }: Finding): number =>
    (hosts.find(({ name }) => name === host)?.role === 'worker' ? 2 * links.length : 0) +
    (/controller|scheduler/.test(link) ? links.length : 0) +
    links.indexOf(link)
  const sorted = causes.toSorted((one, other) => rank(one) - rank(other))
  const isNeeded = (one: Finding): boolean =>
    one.id !== 'unknown' &&
    one.fix.commands.length > 0 &&
    !waitsForApi(one) &&
    rank(one) <= links.indexOf('kube-apiserver')
  const before = sorted.slice(0, sorted.findLastIndex(isNeeded) + 1)
  return [...new Set([...before.filter((one) => !waitsForApi(one)), ...sorted])]
}

export function diagnose(facts: Facts): Diagnosis {
  const hosts = facts.hosts.toSorted(
    (one, other) => Number(one.role === 'worker') - Number(other.role === 'worker'),
  )
  const faults = hosts.flatMap((host) => faultsOn(host, facts).map((fault) => ({ host, fault })))
  const [known = [], nextBoot = []] = [true, false].map((is) =>
    faults.flatMap(({ host, fault }) => (isCause(host, fault) === is ? findingOf(host, fault) : [])),
  )
  const states = hosts.flatMap((host) => linksOf(host).map((state) => ({ host, ...state })))
  const failing = states.filter(({ state }) => state === 'fails')
  const without = failing.filter(
    ({ host, link }) => !known.some((cause) => cause.host === host.name && cause.link === link),
  )
  const explained = without.filter(({ host, link }) => isExplained(host, link, facts, known))
  const traced = failing.flatMap((state) => {
    const { host, link } = state
    const isOpen = without.includes(state) && !explained.includes(state)
    const own = faults.flatMap((one) => (one.host === host ? one.fault : []))
    const fault = isOpen ? ownFault(host, link) : rejectedSetting(host, link)
    if (!fault) return isOpen ? unknown(host, state) : []
    return distinct(host, [...own, fault]).includes(fault) || isOpen
      ? findingOf(host, guarded(host, facts, fault, own))
      : []
  })
  const sentence = ({ subject, evidence }: LinkState): string => `${subject} ${evidence}`
  return {
    isApiUp: isApiUp(facts),
    causes: inFixOrder([...known, ...traced], hosts),
    consequences: explained.map(sentence),
    nextBoot,
    etcdData: hosts.flatMap((host) => {
      const state = dataStateOf(host)
      return state && host.etcd ? { host: host.name, folder: host.etcd.folder, state } : []
    }),
    chain: states.map(({ host, link, state, ...rest }) => ({
      host: host.name,
      link,
      state,
      evidence: sentence({ link, state, ...rest }),
    })),
    checked: states.map(sentence),
    changes: hosts.flatMap(changesOn),
  }
}

/** What would keep this host from working after a reboot, whether or not it works now. */
export const bootFindings = (host: ExaminedHost, facts: Facts): Finding[] =>
  faultsOn(host, facts).flatMap((fault) =>
    fault.when === 'now' && !fault.outlastsBoot ? [] : findingOf(host, fault),
  )
