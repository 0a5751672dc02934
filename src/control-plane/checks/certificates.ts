import type { X509Certificate } from 'node:crypto'
import { apiServicesPath, webhookPaths } from '../../kube/api/admission.ts'
import type { KubeObject } from '../../kube/api/api.ts'
import { goDurationMs } from '../../kube/api/duration.ts'
import type { ApiService, ConfigMap, WebhookConfiguration } from '../../kube/api/objects.ts'
import { kubeletPaths } from '../../kube/kubeadm/paths.ts'
import { flagIn } from '../../kube/kubeadm/static-pod.ts'
import { andList, counted, firstOf, truncated } from '../../spec/nearest.ts'
import { inUnits } from '../../state/store/heartbeats.ts'
import { type ApiCheck, outcome } from './check.ts'
import type { ApiContext } from './context.ts'
import {
  type CertificateSource,
  embeddedIn,
  type KubeconfigUser,
  type MachineFacts,
  parseCertificates,
} from './machines/read.ts'

const dayMs = 24 * 3_600_000
const soonMs = 30 * dayMs
/** kubelet renews a certificate after 70 to 90% of its lifetime. Source: client-go's `jitteryDuration`. */
const overdueFraction = 0.1
/** kubeadm backdates a certificate by this. Earlier versions start it on the CA's date, and end it a year from now. */
const backdatedMs = 5 * 60_000
/** Process ages and clocks are read in whole seconds, and not at the same moment. */
const slackMs = 5_000
const maxShown = 8

const remedies = {
  own: 'Run `holdfast certs renew`, or replace any that another CA issued',
  authority: 'Run `holdfast certs rotate-ca`, or replace any that you provided',
  served: 'If its file is newer, restart it',
}

/** Covers the files that components and agents use, what each server presents, and the CAs that the API stores. */
export const certificatesAreValid: ApiCheck = {
  name: 'certificates',
  title: 'No certificate in use is about to expire',
  async run(context) {
    const [{ machines, unchecked }, stored] = await Promise.all([
      context.survey(),
      storedAuthorities(context).catch(() => undefined),
    ])
    const signingMs = signingDurationMs(machines)
    const problems = [
      ...machines.flatMap((machine) => problemsOn(machine, signingMs)),
      ...(stored ?? []).flatMap(storedProblem),
    ]
    const all = [
      ...machines.flatMap(({ sources }) => inUse(sources)),
      ...(stored ?? []).flatMap((one) => inUse([one])),
    ]
    const firstMs = Math.min(...all.map(({ certificate }) => endOf(certificate)))
    const count = new Set(all.map(({ certificate }) => certificate.fingerprint256)).size
    const gaps = [
      ...unchecked,
      ...machines.flatMap(({ name, silent }) =>
        silent.length > 0
          ? `\`openssl s_client\` on ${name} gets no certificate from ${andList(silent)}`
          : [],
      ),
      ...(stored ? [] : ['the CAs of webhooks and aggregated APIs cannot be listed']),
      ...(count === 0 ? ['no certificate was found'] : []),
    ]
    return outcome(
      firstOf(problems, maxShown),
      `the first of ${counted(count, 'certificate')} expires in ${inUnits(firstMs - Date.now())}`,
      { unchecked: firstOf(gaps, maxShown) },
    )
  },
}

const endOf = ({ validToDate }: X509Certificate): number => validToDate.getTime()
const startOf = ({ validFromDate }: X509Certificate): number => validFromDate.getTime()
const isOfKubelet = ({ subject }: X509Certificate): boolean => /^O=system:nodes$/m.test(subject)

interface Used {
  source: CertificateSource
  certificate: X509Certificate
}

/** Bundles and chains keep CAs that have been replaced, so a CA only counts while something depends on it. Pure. */
function inUse(sources: readonly CertificateSource[]): Used[] {
  const all = sources.flatMap(({ certificates }) => certificates)
  const hasIssued = (ca: X509Certificate): boolean =>
    all.some(
      (one) =>
        !one.publicKey.equals(ca.publicKey) && !one.ca && one.checkIssued(ca) && one.verify(ca.publicKey),
    )
  const isReplacedIn = (others: readonly X509Certificate[], ca: X509Certificate): boolean =>
    others.some((one) => endOf(one) > endOf(ca) && one.publicKey.equals(ca.publicKey))
  const of = ({ certificates, isServed }: CertificateSource): X509Certificate[] => {
    const [first, ...rest] = certificates
    if (!first) return []
    if (isServed || !first.ca)
      return [
        first,
        ...rest.filter((ca) => hasIssued(ca) && endOf(ca) < endOf(first) && !isReplacedIn(all, ca)),
      ]
    const needed = certificates.filter((ca) => hasIssued(ca) && !isReplacedIn(certificates, ca))
    return needed.length > 0
      ? needed
      : certificates.toSorted((one, other) => endOf(other) - endOf(one)).slice(0, 1)
  }
  // kubelet leaves its self-signed file behind when it begins to request its serving certificate.
  const isRequested = sources.some(({ isServed, certificates }) => isServed && certificates.some(isOfKubelet))
  return sources
    .filter(({ where }) => !isRequested || where !== kubeletPaths.selfSigned)
    .flatMap((source) => of(source).map((certificate) => ({ source, certificate })))
}

/** @param clockMs the clock of the machine that has it. Others may reject it earlier */
function whyInvalid(
  certificate: X509Certificate,
  marginMs: number,
  clockMs = Date.now(),
): string | undefined {
  const leftMs = endOf(certificate) - Math.max(clockMs, Date.now())
  if (leftMs < 0) return 'has expired'
  if (startOf(certificate) > clockMs + slackMs) return 'is not valid yet'
  return leftMs < marginMs ? `expires in ${inUnits(leftMs)}` : undefined
}

/** How long the certificates last that kubelets renew by themselves. Pure. */
function signingDurationMs(machines: readonly MachineFacts[]): number {
  const durations = machines.flatMap(
    ({ manifests }) =>
      goDurationMs(flagIn(manifests, 'kube-controller-manager', 'cluster-signing-duration')) ?? [],
  )
  return Math.min(365 * dayMs, ...durations)
}

/** Pure, except for the clock. */
function problemsOn({ name, nowMs, sources, kubeconfigUsers }: MachineFacts, signingMs: number): string[] {
  const used = inUse(sources)
  const isInFile = ({ fingerprint256 }: X509Certificate): boolean =>
    used.some(({ source, certificate }) => !source.isServed && certificate.fingerprint256 === fingerprint256)
  const found = used.flatMap(({ source: { where, isServed }, certificate }) => {
    const isRotated = isOfKubelet(certificate) && (isServed || where.endsWith('-current.pem'))
    const why = whyInvalid(
      certificate,
      isRotated ? Math.min(soonMs, overdueFraction * signingMs) : soonMs,
      nowMs,
    )
    if (!why || (isServed && isInFile(certificate))) return []
    if (isServed) return { what: `the certificate that ${where} presents`, why, remedy: remedies.served }
    return {
      what: where,
      why,
      remedy:
        certificate.ca && why !== 'has expired' && where !== kubeletPaths.selfSigned
          ? remedies.authority
          : remedies.own,
    }
  })
  return [
    ...[...Map.groupBy(found, ({ remedy }) => remedy)].map(
      ([remedy, same]) =>
        `${name}: ${truncated([...new Set(same.map(({ what, why }) => `${what} ${why}`))], maxShown).join(', ')}. ${remedy}`,
    ),
    ...sources.flatMap(({ where, certificates }) =>
      certificates.length > 0 ? [] : `${name}: ${where} has no readable certificate`,
    ),
    ...kubeconfigUsers
      .filter(usesPrevious)
      .map(
        (one) =>
          `${name}: ${one.name} still uses the certificate from before ${one.file} was renewed. Restart it`,
      ),
  ]
}

/** A file can change for other reasons, and a certificate's dates only approximate when it was issued. */
export function usesPrevious({ certificate, startedMs, changedMs }: KubeconfigUser): boolean {
  const issuedMs = Math.max(startOf(certificate) + backdatedMs, endOf(certificate) - 365 * dayMs)
  return Math.min(changedMs, issuedMs) > startedMs + slackMs
}

interface Definition extends KubeObject {
  spec?: { conversion?: { webhook?: { clientConfig?: { caBundle?: string } } } }
}

/** The CAs with which apiservers call webhooks and aggregated APIs, and the one that joining nodes get. */
async function storedAuthorities(context: ApiContext): Promise<CertificateSource[]> {
  const [services, infos, definitions, ...configurations] = await Promise.all([
    context.objects<ApiService>(apiServicesPath),
    context.objects<ConfigMap>(
      '/api/v1/namespaces/kube-public/configmaps?fieldSelector=metadata.name%3Dcluster-info',
    ),
    // Their schemas can be tens of megabytes.
    context.isQuick
      ? []
      : context.objects<Definition>('/apis/apiextensions.k8s.io/v1/customresourcedefinitions'),
    ...webhookPaths.map((path) => context.objects<WebhookConfiguration>(path)),
  ])
  const bundle = (where: string, data = ''): CertificateSource => ({
    where,
    certificates: parseCertificates(Buffer.from(data, 'base64').toString()),
  })
  return [
    ...services.map(({ metadata, spec }) => bundle(`APIService ${metadata?.name}`, spec?.caBundle)),
    ...configurations
      .flat()
      .flatMap(({ webhooks = [] }) =>
        webhooks.map(({ name, clientConfig }) => bundle(`webhook ${name}`, clientConfig?.caBundle)),
      ),
    ...definitions.map(({ metadata, spec }) =>
      bundle(
        `the conversion webhook of ${metadata?.name}`,
        spec?.conversion?.webhook?.clientConfig?.caBundle,
      ),
    ),
    ...infos.flatMap(({ data }) =>
      embeddedIn(data?.['kubeconfig'] ?? '', 'certificate-authority').map((certificates) => ({
        where: 'the ConfigMap cluster-info',
        certificates,
      })),
    ),
  ]
}

/** Controllers renew these by themselves, and some last only days. */
const storedProblem = (source: CertificateSource): string[] =>
  inUse([source]).flatMap(({ certificate }) => {
    const why = whyInvalid(
      certificate,
      Math.min(soonMs, overdueFraction * (endOf(certificate) - startOf(certificate))),
    )
    return why ? `the CA of ${source.where} ${why}` : []
  })
