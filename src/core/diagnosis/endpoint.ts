import { andList } from '../../spec/nearest.ts'
import { changedAgo, changeOf, isRecent } from './changes.ts'
import { changedSettings, editFix, revertFix } from './edits.ts'
import type { Endpoint, ExaminedHost, Facts } from './facts.ts'
import {
  append,
  costs,
  edit,
  type Fault,
  type Fix,
  printLines,
  quoted,
  type Rule,
  replace,
  sudo,
} from './finding.ts'
import { firewallFix } from './firewall.ts'
import { canSign, kubeadmPhase } from './kubeadm.ts'
import { hostAt, isAboutCredentials, podOf, servesApi } from './links.ts'
import { settingOf } from './settings.ts'

/** Faults between a client and an apiserver that works. */

type Cause = Pick<Fault, 'id' | 'fix'> & { why: string; evidence?: string[] }

const addressOf = (master: ExaminedHost): string => master.apiserver?.advertiseAddress ?? ''

function unresolved(host: ExaminedHost, { host: name }: Endpoint, master: ExaminedHost): Cause {
  return {
    id: 'endpoint-name',
    why: `${host.name} cannot resolve its name`,
    fix: {
      advice: `Restore its DNS record. Until then, point it at ${master.name} on each node.`,
      commands: [append('/etc/hosts', printLines([`${addressOf(master)} ${name}`]))],
      cost: `This host has no failover until you remove the line.`,
    },
  }
}

const balancers = ['keepalived', 'haproxy', 'nginx', 'holdfast-balancer', 'holdfast-gateway']

const enable = (units: readonly string[]): string => sudo('systemctl', 'enable', '--now', ...units)

/** @param isPlausible the endpoint needs a load balancer. Otherwise a unit that is not enabled was never in use. */
function stoppedBalancer({ name, otherUnits }: ExaminedHost, isPlausible: boolean): Cause | undefined {
  const units = otherUnits
    .filter((unit) => balancers.includes(unit.name) && unit.state !== 'running')
    .flatMap((unit) => (unit.startsAtBoot || (isPlausible && !unit.isMasked) ? unit.name : []))
  if (units.length === 0) return undefined
  const fix = { advice: 'Start it.', commands: [enable(units)], cost: costs.none }
  return { id: 'balancer-stopped', why: `${andList(units)} on ${name} is not running`, fix }
}

const disabledBalancer: Rule = ({ name, otherUnits, listeners, endpoint }) => {
  const serves = (unit: string): boolean =>
    unit === 'keepalived' ||
    listeners.some((one) => one.unit === `${unit}.service` && one.port === endpoint?.port)
  const units = otherUnits.flatMap((unit) =>
    unit.state === 'running' && !unit.startsAtBoot && serves(unit.name) ? unit.name : [],
  )
  if (units.length === 0) return undefined
  return {
    id: 'balancer-disabled',
    link: 'endpoint',
    when: 'boot',
    problem: `${andList(units)} on ${name} does not start`,
    evidence: ['It runs now, but its unit is not enabled.'],
    fix: { advice: 'Enable it.', commands: [enable(units)], cost: costs.none },
  }
}

function unheld(host: ExaminedHost, address: string, error: string, facts: Facts): Cause {
  const errors = facts.hosts.flatMap(({ name, pods }) =>
    pods
      .filter((pod) => pod.name.includes('vip'))
      .flatMap((pod) => quoted(`${pod.name} on ${name}`, pod.startError || pod.crash || pod.errors.at(-1))),
  )
  const hasVip =
    host.pods.some(({ name }) => name.includes('vip')) ||
    host.otherUnits.some(({ name }) => name === 'keepalived')
  // Two hosts must never have the same address. An unexamined master may hold it, and any response means that one does.
  const isFree = facts.absent.length === 0 && /no route|time(d )?out|deadline/i.test(error)
  const takesVip = hasVip && isFree && host === facts.hosts.find(servesApi)
  const fix: Fix = {
    advice: `Repair the load balancer, or whatever holds ${address}.${takesVip ? ` Until then, ${host.name} can take the address. Remove it there afterwards.` : ''}`,
    commands: takesVip ? [sudo('ip', 'address', 'add', `${address}/32`, 'dev', host.device ?? 'lo')] : [],
    cost: takesVip
      ? 'Until you remove the address, it does not fail over, and two hosts may have it.'
      : costs.none,
  }
  return { id: 'endpoint-down', why: `no examined host has ${address}`, evidence: errors, fix }
}

/** The apiserver has moved, or this kubeconfig differs from the one with which the kubelet works. */
function misdirected(host: ExaminedHost, master: ExaminedHost): Cause | undefined {
  const moved = changedSettings(master, 'kube-apiserver').filter(({ key }) =>
    /^--(secure-port|bind-address)$/.test(key),
  )
  const fix = master === host && revertFix(host, moved)
  if (fix)
    return {
      id: 'endpoint-port',
      why: `${moved[0]?.key} of the apiserver has changed`,
      evidence: moved.map(changeOf),
      fix,
    }
  const [own, other] = (['endpoint', 'kubelet'] as const).map((link) => settingOf(host, link, 'server'))
  const to = other?.value
  const edited =
    own &&
    to &&
    own.value !== to &&
    isRecent(host, own.file) &&
    editFix(host, [{ setting: own, to }], ', as in kubelet.conf')
  return edited
    ? {
        id: 'endpoint-port',
        why: `the server in ${own.file} has changed`,
        evidence: changedAgo(host, own.file),
        fix: edited,
      }
    : undefined
}

function causeOf(
  host: ExaminedHost,
  endpoint: Endpoint,
  master: ExaminedHost,
  facts: Facts,
): Cause | undefined {
  const { addresses, port, kubeconfig, error = '' } = endpoint
  const edited = misdirected(host, master)
  if (edited) return edited
  if (addresses?.length === 0) return unresolved(host, endpoint, master)
  const [address = ''] = addresses ?? []
  const holder = address.startsWith('127.') ? host : hostAt(facts, address)
  const isRefused = !isAboutCredentials(error) && !/readyz|\[-\]/.test(error)
  if (!isRefused) return undefined
  const stopped = stoppedBalancer(holder ?? host, !holder || port !== podOf(master, 'kube-apiserver')?.port)
  if (stopped || !holder) return stopped ?? unheld(host, address, error, facts)
  if (!servesApi(holder) || !(address.startsWith('127.') || holder.addresses.includes(address)))
    return undefined
  const own = podOf(holder, 'kube-apiserver')?.port
  const listener = holder.listeners.find((one) => one.port === port)
  if (listener && listener.program !== 'kube-apiserver' && /EOF|reset by peer/.test(error))
    return {
      id: 'balancer-backends',
      why: `${listener.program} on ${holder.name} accepts connections, but does not forward them`,
      fix: {
        advice: "Check that its backends are the masters' addresses, and that SELinux lets it connect.",
        commands: [],
        cost: costs.none,
      },
    }
  if (listener)
    return {
      id: 'endpoint-blocked',
      why: `a firewall or a route blocks the way to ${holder.name}`,
      fix: firewallFix(holder, port),
    }
  return {
    id: 'endpoint-port',
    why: `the apiserver on ${holder.name} has port ${own}`,
    fix: {
      advice: `Start the load balancer on port ${port}, if there was one. Otherwise correct --secure-port, or the kubeconfig.`,
      commands: endpoint.isPortShared ? [] : edit(kubeconfig, `/ server: /${replace(`:${port}`, `:${own}`)}`),
      cost: costs.none,
    },
  }
}

const endpoint: Rule = (host, facts) => {
  const master = [host, ...facts.hosts].find(servesApi)
  if (!host.endpoint?.error || !master) return undefined
  const found = causeOf(host, host.endpoint, master, facts)
  if (!found) return undefined
  const { host: name, port, error } = host.endpoint
  return {
    id: found.id,
    link: 'endpoint',
    when: 'now',
    problem: `the endpoint ${name}:${port} is unreachable: ${found.why}`,
    evidence: [
      `The apiserver on ${master.name} itself is ready.`,
      `From ${host.name}: ${error}`,
      ...(found.evidence ?? []),
    ],
    fix: found.fix,
  }
}

const adminGroup = 'kubeadm:cluster-admins'
const rbac = 'rbac.authorization.k8s.io'
const adminBinding = {
  apiVersion: `${rbac}/v1`,
  kind: 'ClusterRoleBinding',
  metadata: { name: adminGroup },
  roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: 'cluster-admin' },
  subjects: [{ apiGroup: rbac, kind: 'Group', name: adminGroup }],
}

/** The binding is the cluster's, so only the first master that notices reports it. super-admin.conf bypasses RBAC. */
const revokedAdmin: Rule = (host, { hosts }) => {
  if (hosts.find(({ endpoint }) => endpoint?.isRevoked) !== host) return undefined
  const hasKubeconfig = host.files.includes('super-admin.conf')
  const issue = hasKubeconfig ? [] : [kubeadmPhase(host, ['kubeconfig', 'super-admin'])]
  const kubectl = sudo('kubectl', '--kubeconfig=/etc/kubernetes/super-admin.conf', 'auth', 'reconcile', '-f-')
  return {
    id: 'admin-revoked',
    link: 'endpoint',
    when: 'now',
    problem: `admin.conf on ${host.name} has lost its permissions`,
    evidence: [
      'The API forbids it to read the kubeadm-config ConfigMap, which the kubelet can read.',
      `kubeadm grants those permissions with the ClusterRoleBinding ${adminGroup}.`,
    ],
    fix: {
      advice:
        'Restore that binding with super-admin.conf, unless it was deleted to revoke a leaked admin.conf.',
      commands:
        hasKubeconfig || canSign(host, 'ca')
          ? [...issue, `${printLines([JSON.stringify(adminBinding)])} | ${kubectl}`]
          : [],
      cost: 'Every copy of admin.conf has full access again.',
    },
  }
}

export const endpointRules: Rule[] = [endpoint, disabledBalancer, revokedAdmin]
