import { X509Certificate } from 'node:crypto'
import { error, type Problem, warning } from '../../base/errors.ts'
import { isObject } from '../../base/shape.ts'
import { type Path, pathText } from '../yaml-source.ts'
import { isReference } from './references.ts'
import type { ClusterSettings, Content, Login, Oidc, Registry } from './types.ts'

export const at = (path: Path, message: string, remedy: string): Problem =>
  error(pathText(path), message, remedy)

/** Checks the settings for logins, the audit log, registries, CAs and the proxy. Pure. */
export function accessProblems(settings: ClusterSettings, root: Path): Problem[] {
  const { oidc, auditPolicy, registries = [], trustedCas = [], httpProxy } = settings
  const policyError = auditPolicy && !isReference(auditPolicy) ? auditPolicyError(auditPolicy) : undefined
  return [
    ...(oidc ? oidcProblems(oidc, [...root, 'oidc']) : []),
    ...(policyError ? [at([...root, 'auditPolicy'], policyError, auditRemedy)] : []),
    ...registries.flatMap((one, index) =>
      registryProblems(one, registries.slice(0, index), [...root, 'registries', index]),
    ),
    ...trustedCas.flatMap((ca, index) => caProblems(ca, [...root, 'trustedCas', index])),
    ...(httpProxy
      ? [
          ...urlProblems(httpProxy.url, [...root, 'httpProxy', 'url']),
          ...loginProblems(httpProxy, [...root, 'httpProxy']),
        ]
      : []),
    ...(httpProxy?.noProxy ?? []).flatMap((name, index) =>
      /^[\w.*:/[\]-]+$/.test(name)
        ? []
        : at(
            [...root, 'httpProxy', 'noProxy', index],
            `${JSON.stringify(name)} is not a hostname or a CIDR`,
            'Use a separate entry for each.',
          ),
    ),
  ]
}

/** The message omits the URL, which may contain a password. */
function urlProblems(text: string, path: Path, protocol = /^https?:$/): Problem[] {
  const url = /[\s\p{Cc}]/u.test(text) ? null : URL.parse(text)
  if (!url || !protocol.test(url.protocol))
    return [
      at(path, 'invalid URL', `It must begin with ${protocol.test('http:') ? 'http:// or ' : ''}https://.`),
    ]
  if (url.username || url.password)
    return [
      at(
        path,
        'the URL must not contain credentials',
        'Use `username`, and `password` with `fromEnv` or `fromFile`.',
      ),
    ]
  return url.search || url.hash ? [at(path, 'the URL must not have a query or a fragment', 'Remove it.')] : []
}

function loginProblems({ username, password }: Login, path: Path): Problem[] {
  if ((username === undefined) !== (password === undefined))
    return [at(path, 'username and password must be set together', 'Set both or neither.')]
  return username?.includes(':')
    ? [at([...path, 'username'], 'a username cannot contain a colon', 'Set the password separately.')]
    : []
}

function registryProblems(registry: Registry, earlier: readonly Registry[], path: Path): Problem[] {
  const { name, mirrors = [], password } = registry
  if (!/^(\*|[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:\d{1,5})?)$/.test(name))
    return [
      at(
        [...path, 'name'],
        'invalid registry name',
        'Use a name such as docker.io or registry.example.com:5000, or "*".',
      ),
    ]
  if (earlier.some((one) => one.name === name))
    return [at([...path, 'name'], `${name} is listed twice`, 'List all its mirrors in one entry.')]
  if (name === '*' && password)
    return [
      at(
        [...path, 'password'],
        'every registry would get this password',
        'Specify the registry, or set the password on a mirror.',
      ),
    ]
  return [
    ...loginProblems(registry, path),
    ...mirrors.flatMap((mirror, index) => {
      const here = [...path, 'mirrors', index]
      const isRepeated = mirrors.findIndex(({ url }) => url === mirror.url) < index
      return [
        ...(isRepeated
          ? [at(here, 'this mirror is listed twice', 'Keep one of them.')]
          : urlProblems(mirror.url, [...here, 'url'])),
        ...loginProblems(mirror, here),
        ...(mirror.password && mirror.url.startsWith('http:')
          ? [warning(pathText(here), 'its password is sent in plain text', 'Use https://.')]
          : []),
      ]
    }),
  ]
}

function oidcProblems(oidc: Oidc, path: Path): Problem[] {
  return [
    ...urlProblems(oidc.issuerUrl, [...path, 'issuerUrl'], /^https:$/),
    ...(['clientId', 'usernameClaim', 'groupsClaim'] as const)
      .filter((field) => oidc[field] === '')
      .map((field) => at([...path, field], `${field} is empty`, 'Give it a value.')),
    ...(['usernamePrefix', 'groupsPrefix'] as const)
      .filter((field) => oidc[field]?.startsWith('system:'))
      .map((field) =>
        at(
          [...path, field],
          "the provider's users could impersonate system components",
          'Use a prefix such as "oidc:".',
        ),
      ),
    ...(oidc.ca === undefined ? [] : caProblems(oidc.ca, [...path, 'ca'])),
  ]
}

export const caRemedy = 'Provide the CA certificate in PEM format, from BEGIN CERTIFICATE to END CERTIFICATE.'

function caProblems(content: Content, path: Path): Problem[] {
  const wrong = typeof content === 'string' ? certificatesError(content) : undefined
  return wrong ? [at(path, wrong, caRemedy)] : []
}

export function certificatesError(text: string): string | undefined {
  if (text.includes('PRIVATE KEY')) return 'it contains a private key'
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? []
  try {
    return blocks.map((block) => new X509Certificate(block)).length > 0
      ? undefined
      : 'it contains no PEM certificate'
  } catch {
    return 'its certificate is malformed'
  }
}

const levels: readonly unknown[] = ['None', 'Metadata', 'Request', 'RequestResponse']
export const auditRemedy = `Provide \`rules\`, each with a \`level\`: ${levels.join(', ')}.`

/** The apiserver ignores a misspelt field, and its rule then matches more than it should. */
const ruleFields =
  'level users userGroups verbs resources namespaces nonResourceURLs omitStages omitManagedFields'.split(' ')

export function auditPolicyError(policy: unknown): string | undefined {
  if (!isObject(policy) || !Array.isArray(policy.rules) || policy.rules.length === 0)
    return 'the audit policy has no rules'
  if ((policy.kind ?? 'Policy') !== 'Policy') return 'the audit policy must have kind Policy'
  for (const [index, rule] of policy.rules.entries()) {
    if (!isObject(rule) || !levels.includes(rule.level))
      return `rule ${index + 1} of the audit policy has no valid level`
    const unknown = Object.keys(rule).find((field) => !ruleFields.includes(field))
    if (unknown) return `rule ${index + 1} of the audit policy has the unknown field ${unknown}`
  }
  return undefined
}
