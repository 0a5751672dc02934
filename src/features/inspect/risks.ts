import { compareVersions, minorOf, versionNumbers } from '../../spec/kubernetes-version.ts'
import { adviceFor } from './advice.ts'
import type { Facts, FoundCertificate } from './facts.ts'
import { type Finding, finding, someOf } from './finding.ts'
import type { Layout } from './layout.ts'

/** What will cause trouble later, whether or not a machine fails. Pure. */
export const riskFindings = (facts: Facts, layout: Layout, nowMs: number): Finding[] => [
  ...facts.certificates.flatMap((certificate) =>
    expiry(certificate, adviceFor(facts, layout).renewCertificates, nowMs),
  ),
  ...notReady(facts),
  ...blockingBudgets(facts),
  ...removedApis(facts),
  ...endOfLife(facts, layout, nowMs),
  ...(layout.isManaged ? [] : [otherCertificates(adviceFor(facts, layout).checkCertificates)]),
]

const dayMs = 86_400_000
const noticeDays = { leaf: 30, authority: 180 }
/** Short-lived certificates are normally renewed well before only this fraction of their lifetime remains. */
const noticeShare = 0.2
const dateOf = (ms: number): string => new Date(ms).toISOString().slice(0, 10)

function expiry(
  { kind, title, notBefore, notAfter }: FoundCertificate,
  renewal: string,
  nowMs: number,
): Finding[] {
  const leftMs = notAfter.getTime() - nowMs
  const lifeMs = notAfter.getTime() - notBefore.getTime()
  const days = kind === 'authority' ? noticeDays.authority : noticeDays.leaf
  if (leftMs > Math.min(days * dayMs, lifeMs * noticeShare)) return []
  const remedies = {
    serving: renewal,
    authority:
      'Rotate the CA as your distribution or provider describes. That affects every node and client.',
    client: 'Get a new kubeconfig.',
    webhook: "Renew the server's certificate and its `caBundle`.",
  }
  const when =
    leftMs < 0
      ? 'has expired'
      : `expires ${leftMs < 2 * dayMs ? 'within two days' : `in ${Math.floor(leftMs / dayMs)} days`}`
  return [
    finding(leftMs < 0 ? 'failure' : 'warning', {
      check: 'certificate',
      title: `${title} ${when}`,
      evidence: [`It is valid from ${dateOf(notBefore.getTime())} to ${dateOf(notAfter.getTime())}`],
      remedy: remedies[kind],
    }),
  ]
}

const otherCertificates = (remedy: string): Finding =>
  finding('unknown', {
    check: 'certificate',
    title: 'Cannot check the certificates stored on the nodes',
    evidence: ["The API shows only the CAs and the responding server's certificate"],
    remedy,
  })

const maxReasons = 4

function notReady({ nodes }: Facts): Finding[] {
  const broken = nodes.filter(({ isReady }) => !isReady)
  if (broken.length === 0) return []
  const namesOf = (some: typeof nodes): string => someOf(some.map(({ name }) => name))
  const reasons = [...Map.groupBy(broken, ({ reason }) => reason)].flatMap(([reason, some]) =>
    reason ? [`${namesOf(some)}: ${reason}`] : [],
  )
  const up = broken.filter(({ isUp }) => isUp)
  return [
    finding('warning', {
      check: 'not-ready',
      title: `Not ready: ${namesOf(broken)}`,
      evidence: [
        ...reasons.slice(0, maxReasons),
        `The simulation treats their pods as already lost${up.length > 0 ? `, except for ready static pods on ${namesOf(up)}` : ''}`,
      ],
      remedy: 'Repair them; `kubectl describe node NAME` shows the details.',
    }),
  ]
}

const blockingBudgets = ({ budgets }: Facts): Finding[] =>
  budgets.map(({ name, expected, healthy, desired }) =>
    finding('warning', {
      check: 'budget',
      title: `PodDisruptionBudget ${name} blocks ${desired >= expected ? 'every drain' : 'drains for now'}`,
      evidence: [`Pods: ${expected} expected, ${healthy} healthy, ${desired} required`],
      remedy:
        desired >= expected
          ? 'Add a replica, or set `maxUnavailable: 1`.'
          : 'Fix the pods that are not Ready.',
    }),
  )

const removedApis = ({ deprecatedApis }: Facts): Finding[] =>
  [...Map.groupBy(deprecatedApis, ({ removedIn }) => removedIn)]
    .sort(([one], [other]) => compareVersions(one, other))
    .map(([release, apis]) =>
      finding('warning', {
        check: 'removed-api',
        title: `Clients use APIs that Kubernetes ${release} removes`,
        evidence: [
          ...new Set(
            apis.map(({ group, version, resource }) => `${resource} in ${group && `${group}/`}${version}`),
          ),
        ],
        remedy: 'Update them before that upgrade. The audit log marks their requests with k8s.io/deprecated.',
      }),
    )

/** Source: kubernetes.io/releases. */
const endsOfLife: Record<number, string> = {
  33: '2026-06-28',
  34: '2026-10-27',
  35: '2027-02-28',
  36: '2027-06-28',
}
const [oldest, newest] = [33, 36]
/** There are three releases a year. */
const releaseEveryMs = 122 * dayMs

function endOfLife({ version }: Facts, layout: Layout, nowMs: number): Finding[] {
  const [, minor] = versionNumbers(version)
  const nearest = Math.min(Math.max(minor, oldest), newest)
  const endMs = Date.parse(endsOfLife[nearest] ?? '') + (minor - nearest) * releaseEveryMs
  if (minor === 0 || !(nowMs > endMs)) return []
  const when = minor === nearest ? `on ${dateOf(endMs)}` : `around ${dateOf(endMs).slice(0, 7)}`
  return [
    finding('warning', {
      check: 'end-of-life',
      title: `Kubernetes ${minorOf(version)} has reached end of life`,
      evidence: [
        `Upstream patch releases ended ${when}${layout.isManaged ? '. Your provider may support it for longer' : ''}`,
      ],
      remedy: 'Upgrade, one minor version at a time.',
    }),
  ]
}
