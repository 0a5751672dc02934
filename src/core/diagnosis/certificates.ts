import { andList, truncated } from '../../spec/nearest.ts'
import type { Certificate, ExaminedHost, Facts } from './facts.ts'
import {
  costs,
  type Fault,
  type Fix,
  inOrder,
  isRescuable,
  moveAside,
  quoted,
  type Rule,
  restartKubelet,
  restartPods,
  sudo,
  withHoldfast,
} from './finding.ts'
import { canSign, hasMatchingKubeadm, kubeadmPhase } from './kubeadm.ts'
import { componentsOf } from './links.ts'
import { fileAt } from './settings.ts'
import { rotatedCertificate as rotated } from './usual.ts'

/** Faults of certificates, and of the clock that they are checked against. */

const maxSkewSeconds = 300

const isValidAt = ({ validFrom, validTo }: Certificate, time: string): boolean =>
  validFrom <= time && time <= validTo

/** The host is wrong, unless it follows a time server and its certificates agree with it. */
const isClockOff = (host: ExaminedHost, { now }: Facts): boolean =>
  Math.abs(host.clockSkewSeconds) > maxSkewSeconds &&
  (!host.hasTimeService ||
    host.certificates.some((one) => isValidAt(one, now) && !isValidAt(one, host.clock)))

/** Without another clock to compare with, a CA from the future is the evidence. */
const precedesCa = ({ certificates, clock }: ExaminedHost): boolean =>
  certificates.some(({ name, validFrom }) => name === 'ca' && clock < validFrom)

const shown = (time: string): string => `${time.slice(0, 16).replace('T', ' ')} UTC`

const clock: Rule = (host, facts) => {
  const isOff = isClockOff(host, facts)
  if (!isOff && !precedesCa(host)) return undefined
  const isHarmful = host.certificates.some((one) => !isValidAt(one, host.clock))
  return {
    id: 'clock',
    link: isHarmful ? 'host' : 'endpoint',
    when: 'now',
    problem: `the clock of ${host.name} is wrong`,
    evidence: [
      `It shows ${shown(host.clock)}, ${isOff ? `and this computer's shows ${shown(facts.now)}` : "which is before the cluster's CA was issued"}.`,
      ...(isHarmful ? ['That makes its certificates look invalid. Do not renew them under this clock.'] : []),
    ],
    fix: {
      advice: 'Set the clock, and keep it synchronized.',
      commands: [
        ...(isOff ? [sudo('date', '--utc', `--set=${facts.now}`)] : []),
        sudo('timedatectl', 'set-ntp', 'true'),
        ...(isHarmful ? [restartKubelet] : []),
      ],
      cost: 'Timers and leases on this host jump with the clock.',
    },
  }
}

function invalidOn(host: ExaminedHost, facts: Facts, isOfKind: (name: string) => boolean) {
  const time = isClockOff(host, facts) ? facts.now : host.clock
  const isUnknown = time === host.clock && precedesCa(host)
  const invalid = isUnknown
    ? []
    : host.certificates.filter((one) => isOfKind(one.name) && !isValidAt(one, time))
  const [first] = invalid
  if (!first) return undefined
  const hasExpired = first.validTo < time
  const files = andList(
    truncated(
      invalid.map(({ file }) => file),
      4,
    ),
  )
  return {
    invalid,
    hasExpired,
    evidence: [
      hasExpired
        ? `${files} expired on ${shown(first.validTo)}.`
        : `${files}: valid only from ${shown(first.validFrom)}.`,
      ...(host.hasTimeService
        ? []
        : [`Check that the host's clock is right. It shows ${shown(host.clock)}.`]),
    ],
  }
}

const keyOf = ({ authority }: Certificate): string => authority.replace(/crt$/, 'key')

const renewalCost = 'The control plane restarts. Copies of admin.conf have to be replaced.'

const renewAll = (facts: Facts): Fix => ({
  advice:
    'Renew the certificates of all nodes. Each CA keeps its key. `kubeadm certs renew` covers neither a CA nor a kubelet.',
  commands: withHoldfast(facts, 'certs renew'),
  cost: renewalCost,
})

/** The kubelets of the other nodes, which were not examined, have then expired too. */
const needsAllNodes = (host: ExaminedHost, facts: Facts): boolean =>
  isRescuable(facts) &&
  [['ca'], ['kubelet', 'apiserver']].some((names) =>
    names.every((name) => invalidOn(host, facts, (one) => one === name)),
  )

const authorities: Rule = (host, facts) => {
  const found = invalidOn(host, facts, (name) => name === 'ca')
  if (!found) return undefined
  return {
    id: 'ca-expired',
    outlastsBoot: true,
    link: 'host',
    when: 'now',
    problem: `a CA on ${host.name} has expired`,
    evidence: found.evidence,
    fix: !isRescuable(facts)
      ? {
          advice:
            'Sign each CA again with its own key and subject, copy it to every node and kubeconfig, and then renew the other certificates. Do not create a new CA. `kubeadm certs renew` alone does not help.',
          commands: [],
          cost: renewalCost,
        }
      : renewAll(facts),
  }
}

/** Nothing that runs reads these. */
const unused = ['ca', 'kubelet', 'super-admin.conf', 'etcd-healthcheck-client']

const ofControlPlane: Rule = (host, facts) => {
  const found = invalidOn(host, facts, (name) => !unused.includes(name))
  if (!found) return undefined
  const { invalid, hasExpired, evidence } = found
  const isOnlyAdmin = invalid.every(({ name }) => name === 'admin.conf')
  const offline = [...new Set(invalid.map(keyOf))].filter((key) => !host.files.includes(key))
  const restart = isOnlyAdmin ? [] : [restartPods(...componentsOf(host)), restartKubelet]
  return {
    id: hasExpired ? 'certificates-expired' : 'certificates-not-yet-valid',
    link: isOnlyAdmin ? 'endpoint' : 'host',
    outlastsBoot: !isOnlyAdmin,
    when: 'now',
    problem: `certificates on ${host.name} ${hasExpired ? 'have expired' : 'are not valid yet'}`,
    evidence,
    // Holdfast's command keeps the CAs that each kubeconfig trusts, and refuses a kubeadm of another version.
    fix: isRescuable(facts)
      ? renewAll(facts)
      : {
          advice: `${offline.length > 0 ? `Put ${andList(offline)} into /etc/kubernetes first. ` : ''}Renew them${hasMatchingKubeadm(host) ? '' : " with a kubeadm of the cluster's version"}, then copy /etc/kubernetes/admin.conf to wherever you use it.`,
          cost: `${renewalCost} Each kubeconfig then trusts only the first CA in pki/ca.crt.`,
          commands: !hasMatchingKubeadm(host)
            ? []
            : [
                sudo('cp', '-a', '--backup=t', '-T', '/etc/kubernetes', '/etc/kubernetes.before-fix'),
                sudo('kubeadm', 'certs', 'renew', isOnlyAdmin ? 'admin.conf' : 'all'),
                ...restart,
              ],
        },
  }
}

/** Source: "Kubelet client certificate rotation fails" in kubeadm's troubleshooting guide. */
export function kubeletCertificateFix(host: ExaminedHost, facts: Facts): Fix {
  if (needsAllNodes(host, facts) || (host.role === 'worker' && isRescuable(facts))) return renewAll(facts)
  if (!canSign(host, 'ca'))
    return {
      advice: `On a master, run \`kubeadm kubeconfig user --org system:nodes --client-name system:node:${host.name}\`. Save its output here as /etc/kubernetes/kubelet.conf, remove ${rotated}, and restart the kubelet.`,
      commands: [],
      cost: costs.services,
    }
  return {
    advice: 'Issue a new one. The last command makes the kubelet use the certificates that it renews itself.',
    commands: [
      ...((fileAt(host, '/etc/kubernetes/kubelet.conf')?.type ?? 'missing') !== 'missing'
        ? [moveAside('/etc/kubernetes/kubelet.conf')]
        : []),
      sudo('rm', '-f', rotated),
      inOrder([kubeadmPhase(host, ['kubeconfig', 'kubelet']), restartKubelet]),
      `${sudo('timeout', '300', 'sh', '-c', `until [ -e ${rotated} ]; do sleep 1; done`)} && ${sudo('sed', '-i', '-E', `s#(client-(certificate|key))-data:.*#\\1: ${rotated}#`, '/etc/kubernetes/kubelet.conf')}`,
    ],
    cost: costs.services,
  }
}

/** It comes after the control plane's fix, because the kubelet needs the API to renew it. */
const ofKubelet: Rule = (host, facts): Fault | undefined => {
  const found = invalidOn(host, facts, (name) => name === 'kubelet')
  if (!found) return undefined
  return {
    id: 'kubelet-certificate',
    outlastsBoot: true,
    link: 'kubelet',
    when: 'now',
    problem: `the kubelet on ${host.name} cannot start: its client certificate ${found.hasExpired ? 'has expired' : 'is not valid yet'}`,
    evidence: [
      ...found.evidence,
      ...(host.kubelet.crash.includes('bootstrap-kubelet.conf')
        ? ['The kubelet blames bootstrap-kubelet.conf, which is not the cause.']
        : []),
    ],
    fix: kubeletCertificateFix(host, facts),
  }
}

/** The controllers read their kubeconfigs once, and then wait for their leases forever. */
const notLoaded: Rule = (host) =>
  host.pods.flatMap(({ component: link, isRunning, errors }): Fault[] => {
    const error = errors.at(-1) ?? ''
    const isValid = host.certificates.every((one) => isValidAt(one, host.clock))
    if (!link || !isRunning || !isValid || !/(resource|lease) lock.*Unauthorized/i.test(error)) return []
    const problem = `${link} on ${host.name} still uses the certificate from before a renewal`
    const fix = {
      advice: 'Restart it.',
      commands: [restartPods(link), restartKubelet],
      cost: costs.controlPlane,
    }
    return [{ id: 'certificates-not-loaded', link, when: 'now', problem, evidence: quoted(link, error), fix }]
  })

export const certificateRules: Rule[] = [clock, authorities, ofControlPlane, ofKubelet, notLoaded]
