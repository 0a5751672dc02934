import { certificateRules } from './certificates.ts'
import { endpointRules } from './endpoint.ts'
import { type DataState, dataStateOf, etcdRules } from './etcd.ts'
import type { Facts, HostFacts } from './facts.ts'
import {
  ago,
  type Fault,
  type Fix,
  type Link,
  links,
  quoted,
  type Rule,
  sudo,
  withHoldfast,
} from './finding.ts'
import { hostRules } from './host.ts'
import {
  dependenciesOf,
  hostAt,
  isApiUp,
  isBroken,
  type LinkState,
  linksOf,
  podOf,
  servesApi,
} from './links.ts'
import { podRules } from './pods.ts'
import { serviceRules } from './services.ts'

/** Decides why a cluster is down, and what its next reboot would break. Pure. */

export interface Finding extends Omit<Fault, 'when'> {
  host: string
}

export interface Diagnosis {
  isApiUp: boolean
  /** The first broken link comes first. One that no rule explains has the ID `unknown`. */
  causes: Finding[]
  /** What is broken only because of those. */
  consequences: string[]
  nextBoot: Finding[]
  etcdData: { host: string; folder: string; state: DataState }[]
  /** One sentence for each link of each host. */
  checked: string[]
}

const rules: Rule[] = [
  ...hostRules,
  ...certificateRules,
  ...serviceRules,
  ...podRules,
  ...etcdRules,
  ...endpointRules,
]

const reset = (host: HostFacts, facts: Facts): Fault => ({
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
  },
})

const stoppedLinks: Record<string, Link> = { containerd: 'runtime', 'etcd-main': 'etcd' }

const onPurpose = (host: HostFacts, facts: Facts): Fault[] =>
  host.stopped.flatMap((name) => {
    const link = stoppedLinks[name] ?? links.find((one) => one === name)
    const fix = { advice: 'Start it again.', commands: withHoldfast(facts, 'component start') }
    const problem = `${name} on ${host.name} was stopped with \`holdfast component stop\``
    return link ? { id: 'stopped-on-purpose', link, when: 'now' as const, problem, evidence: [], fix } : []
  })

/** A machine's agent would overwrite a change to its files, and its group replaces it instead. */
function fixOnMachine({ name }: HostFacts, facts: Facts, fix: Fix): Fix {
  if (fix.commands.some((command) => command.startsWith('holdfast '))) return fix
  return {
    advice: `Holdfast restarts or replaces ${name} by itself where that is safe. See what it is waiting for.`,
    commands: withHoldfast(facts, 'get machines'),
  }
}

/** Any fix may start etcd, which would bootstrap an empty cluster if its data is not there yet. */
function heldBack(fault: Fault, all: readonly Fault[]): Fault {
  const lack = all.find(
    ({ id, fix }) => id === 'etcd-data-missing' || (id === 'disk-unmounted' && fix.commands.length === 0),
  )
  if (!lack || lack === fault) return fault
  return { ...fault, fix: { advice: "Bring etcd's data back first, and then diagnose again.", commands: [] } }
}

function faultsOn(host: HostFacts, facts: Facts): Fault[] {
  if (host.role === 'none') return host.isMachine ? [] : [reset(host, facts)]
  const stopped = onPurpose(host, facts)
  const found = rules
    .flatMap((rule) => rule(host, facts) ?? [])
    .filter(({ id, link }) => !id.endsWith('-stopped') || !stopped.some((one) => one.link === link))
    .map((fault, _, all) => heldBack(fault, all))
  return [
    ...stopped,
    ...found.map((one) => (host.isMachine ? { ...one, fix: fixOnMachine(host, facts, one.fix) } : one)),
  ]
}

const isCause = (host: HostFacts, { when, link }: Fault): boolean =>
  when === 'now' || (when === 'start' && isBroken(host, link))

const findingOf = (host: HostFacts, { when: _, ...fault }: Fault): Finding => ({ ...fault, host: host.name })

function unknown(host: HostFacts, { link, subject, symptom }: LinkState): Finding {
  const pod = host.pods.find(({ component }) => component === link)
  const log = link === 'runtime' || link === 'kubelet' ? host[link] : pod
  const error = pod?.startError || log?.crash || log?.errors.at(-1) || (!log && host.endpoint?.error)
  const [event, sinceSeconds] =
    pod && pod.ageSeconds < host.uptimeSeconds
      ? ['its manifest changed', pod.ageSeconds]
      : ['the host booted', host.uptimeSeconds]
  const unit = link === 'runtime' ? host.runtime.name : 'kubelet'
  return {
    id: 'unknown',
    link,
    host: host.name,
    problem: `${subject} ${symptom}`,
    evidence: [
      'Holdfast does not know why.',
      ...quoted('Its last error', error || undefined).map((line) => line.replace(' says:', ' is:')),
      ...(sinceSeconds < 120 ? [`It may still be starting: ${event} ${ago(sinceSeconds)}.`] : []),
    ],
    fix: {
      advice: 'Read its log. To report this, attach the output of `host diagnose -o json`.',
      commands: [
        pod?.crash || pod?.isRunning
          ? sudo('sh', '-c', `tail /var/log/pods/kube-system_${link}-*/*/*.log`)
          : sudo('journalctl', '--no-pager', '--lines=50', `--unit=${unit}`),
      ],
    },
  }
}

/** Whether something else that is broken explains this link. etcd and the endpoint also depend on other hosts. */
function isExplained(host: HostFacts, link: Link, facts: Facts, causes: readonly Finding[]): boolean {
  const needed = dependenciesOf(host, link)
  const isBeneath = (cause: Finding): boolean => cause.host === host.name && needed.includes(cause.link)
  if (causes.some(isBeneath) || needed.some((one) => isBroken(host, one))) return true
  if (link === 'etcd' && podOf(host, 'etcd')?.isRunning)
    return (
      causes.some((cause) => cause.link === 'etcd' || cause.link === 'host') ||
      facts.hosts.some((other) => other.etcd && !podOf(other, 'etcd')?.isRunning)
    )
  if (link !== 'endpoint') return false
  const holder = hostAt(facts, host.endpoint?.addresses?.[0] ?? '')
  if (causes.some((cause) => cause.host === holder?.name && cause.link === 'host')) return true
  const masters = holder ? [holder] : facts.hosts.filter(({ role }) => role === 'master')
  return masters.length > 0 && !masters.some(servesApi)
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
  const without = states.filter(
    ({ host, link, symptom }) =>
      symptom && !known.some((cause) => cause.host === host.name && cause.link === link),
  )
  const explained = without.filter(({ host, link }) => isExplained(host, link, facts, known))
  const causes = [
    ...known,
    ...without.flatMap((state) => (explained.includes(state) ? [] : unknown(state.host, state))),
  ]
  // A worker or a controller cannot take the API down.
  const rank = ({ host, link }: Finding): number =>
    (hosts.find(({ name }) => name === host)?.role === 'worker' ? 2 * links.length : 0) +
    (/controller|scheduler/.test(link) ? links.length : 0) +
    links.indexOf(link)
  const sentence = ({ subject, symptom }: LinkState): string =>
    `${subject} ${symptom === undefined ? 'could not be probed' : symptom || 'works'}`
  return {
    isApiUp: isApiUp(facts),
    causes: causes.toSorted((one, other) => rank(one) - rank(other)),
    consequences: explained.map(sentence),
    nextBoot,
    etcdData: hosts.flatMap((host) => {
      const state = dataStateOf(host)
      return state && host.etcd ? { host: host.name, folder: host.etcd.folder, state } : []
    }),
    checked: states.map(sentence),
  }
}

/** What would keep this host from working after a reboot, whether or not it works now. */
export const bootFindings = (host: HostFacts, facts: Facts): Finding[] =>
  faultsOn(host, facts).flatMap((fault) => (fault.when === 'now' ? [] : findingOf(host, fault)))
