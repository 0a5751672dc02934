import type { ExaminedHost } from './facts.ts'
import { isAboutCredentials, isBroken } from './links.ts'
import { type Credential, fileAt, type HostFile, type Link, type Setting, settingOf } from './settings.ts'
import type { Violation } from './violation.ts'

/** Keys, certificates, their names and the CAs that each peer trusts must agree. */

/** What must hold between one or two files for a link to work. */
interface Relation {
  link: Link
  sides: [Setting] | [Setting, Setting]
  /** Undefined if that is unknown. */
  holds(one: HostFile, other: HostFile): boolean | undefined
  /** For each side. Completes "PATH …". */
  problems: string[]
  /** A load balancer or SNI may present another certificate, so it counts only while the link fails. */
  isUncertain?: boolean
}

const leafIn = ({ certificates }: HostFile): Credential | undefined => certificates?.[0]

function pair(certificate?: Setting, key?: Setting): Relation[] {
  if (!certificate || !key) return []
  return [
    {
      link: key.consumer,
      sides: [certificate, key],
      holds(one, { keyIds: [own] = [] }) {
        const ids = certificate.kind === 'public-key' ? one.keyIds : [leafIn(one)?.keyId]
        return own && ids ? ids.includes(own) : undefined
      },
      problems: [`does not match the key ${key.path}`, `does not match ${certificate.path}`],
    },
  ]
}

const covers = (names: readonly string[], host: string): boolean =>
  names.some((name) => name.toLowerCase() === host || name === host.replace(/^[^.]+/, '*'))

interface Connection {
  link: Link
  certificate: Setting | undefined
  authority: Setting | undefined
  usage: 'server' | 'client'
  url?: string | null | undefined
  isUncertain?: boolean
}

export const hostOf = (url: string | null | undefined): string | undefined =>
  /^\w+:\/\/(?:\[([^\]]+)\]|([^:/,]+))/
    .exec(url ?? '')
    ?.slice(1)
    .find(Boolean)
    ?.toLowerCase()

function trust({ link, certificate, authority, usage, url, isUncertain }: Connection): Relation[] {
  if (!certificate || !authority) return []
  const host = hostOf(url)
  const ofLeaf = (problem: string, is: (leaf: Credential) => boolean): Relation => ({
    link,
    isUncertain,
    sides: [certificate],
    holds: (file) => file.certificates?.slice(0, 1).every(is),
    problems: [problem],
  })
  return [
    {
      link,
      isUncertain,
      sides: [certificate, authority],
      holds: (one, other) =>
        other.certificates?.some(
          ({ keyId }) => keyId === leafIn(one)?.keyId || leafIn(one)?.signedBy.includes(keyId),
        ),
      problems: [
        `is not signed by the CA in ${authority.path}`,
        `is not the CA that has signed ${certificate.path}`,
      ],
    },
    ofLeaf(`is not a ${usage} certificate`, ({ usages }) => usages.length === 0 || usages.includes(usage)),
    // Certificates have IPv6 addresses in another notation.
    ...(host && !host.includes(':')
      ? [ofLeaf(`is not valid for ${host}`, ({ names }) => covers(names, host))]
      : []),
  ]
}

/** `--etcd-certfile` and `--etcd-keyfile` have the stem `--etcd`. */
const stemOf = ({ key }: Setting): string =>
  key.replace(/-?(signing-)?(private-?)?(cert(ificate)?|key)(-?file|-data)?$/i, '').replace(/-signing$/, '')

function relationsOn(host: ExaminedHost): Relation[] {
  const [etcd, apiserver] = (['etcd', 'kube-apiserver'] as const).map(
    (link) => (key: string) => settingOf(host, link, key),
  ) as [(key: string) => Setting | undefined, (key: string) => Setting | undefined]
  const pairs = host.settings
    .filter(({ kind, value }) => kind === 'key' && value)
    .flatMap((key) => {
      const others = host.settings.filter(
        (one) =>
          (one.kind === 'certificate' || one.kind === 'public-key') &&
          one.value &&
          one.file === key.file &&
          one.consumer === key.consumer &&
          stemOf(one) === stemOf(key),
      )
      // The apiserver accepts several files of public keys.
      return others.length === 1 ? pair(others[0], key) : []
    })
  const url = apiserver('--etcd-servers')?.value
  const isOwnEtcd = url?.startsWith('https') && ['localhost', ...host.addresses].includes(hostOf(url) ?? '')
  const link = 'kube-apiserver'
  const toEtcd = [
    ...trust({
      link,
      usage: 'server',
      url,
      certificate: etcd('--cert-file'),
      authority: apiserver('--etcd-cafile'),
    }),
    ...trust({
      link,
      usage: 'client',
      certificate: apiserver('--etcd-certfile'),
      authority: etcd('--trusted-ca-file'),
    }),
  ]
  const toPeers = trust({
    link: 'etcd',
    usage: 'client',
    certificate: etcd('--peer-cert-file'),
    authority: etcd('--peer-trusted-ca-file'),
    isUncertain: true,
  })
  const toApiserver = host.settings
    .filter(({ key }) => key === 'server')
    .flatMap(({ consumer, file, value }) => {
      const own = (name: string): Setting | undefined =>
        host.settings.find(
          (one) => one.consumer === consumer && one.file === file && one.key.startsWith(name),
        )
      const shared = { link: consumer, isUncertain: true }
      return [
        ...trust({
          ...shared,
          usage: 'server',
          url: value,
          certificate: apiserver('--tls-cert-file'),
          authority: own('certificate-authority'),
        }),
        ...trust({
          ...shared,
          usage: 'client',
          certificate: own('client-certificate'),
          authority: apiserver('--client-ca-file'),
        }),
      ]
    })
  return [...pairs, ...(isOwnEtcd ? toEtcd : []), ...toPeers, ...toApiserver]
}

interface CredentialProblems {
  mismatches: Violation[]
  /** Whether a file in the place of this setting's would agree with all the others. */
  fits(setting: Setting, file: HostFile): boolean
}

/**
 * A broken relation has two sides. This blames a setting that has changed, or else the file that disagrees with the
 * most others and agrees with the fewest, or else the newer file.
 */
export function credentialProblems(
  host: ExaminedHost,
  isUsable: (setting: Setting) => boolean,
): CredentialProblems {
  const relations = relationsOn(host)
  function holds(relation: Relation, swap?: { setting: Setting; file: HostFile }): boolean | undefined {
    const files = relation.sides.map((side) =>
      swap && (side === swap.setting || (side.path && side.path === swap.setting.path && swap.file.copyOf))
        ? swap.file
        : isUsable(side)
          ? fileAt(host, side.path)
          : undefined,
    )
    const [one, other = one] = files
    return one && other && files.every(Boolean) ? relation.holds(one, other) : undefined
  }
  const known = relations.filter((one) => holds(one) !== undefined)
  const broken = known.filter((one) => !holds(one))
  const confirmed = known.filter((one) => one.sides.length === 2 && holds(one))
  const suspicion = ({ path, earlier }: Setting): number => {
    const count = (some: Relation[]): number =>
      some.filter(({ sides }) => sides.some((side) => side.path === path)).length
    return (
      (earlier ? 100 : 0) +
      count(broken) -
      count(confirmed) +
      1 / (100 + (fileAt(host, path)?.ageSeconds ?? 1e9))
    )
  }
  // The endpoint fails in every outage, so its error must say why.
  const fails = (link: Link): boolean =>
    link === 'endpoint' ? isAboutCredentials(host.endpoint?.error) : isBroken(host, link)
  const mismatches = broken
    .filter(({ isUncertain, link }) => !isUncertain || fails(link))
    .flatMap(({ link, sides, problems }): Violation[] => {
      const [setting] = sides.toSorted((one, other) => suspicion(other) - suspicion(one))
      const problem = problems[setting ? sides.indexOf(setting) : 0]?.replace(/(\S+)#(\S+)/, '$2 of $1')
      return setting?.path && problem
        ? [{ setting, link, path: setting.path, problem, id: 'credential-mismatch', accepts: () => true }]
        : []
    })
  return {
    mismatches,
    fits: (setting, file) =>
      leafIn(file)?.isCurrent !== false &&
      relations
        .filter(({ sides }) => sides.some(({ path }) => path === setting.path))
        .every((one) => holds(one, { setting, file }) !== false),
  }
}
