import { isDeepStrictEqual } from 'node:util'
import { error, type Problem } from '../base/errors.ts'
import type { HostSpec, PowerSpec } from './types.ts'

/** Fence agents read a dash in an option's name as an underscore. */
export const optionName = (name: string): string => name.replaceAll('-', '_')

/** Options that are rejected regardless of their value. No message includes a value, which may be a password. */
const refusedOptions: readonly { names: RegExp; because: string; remedy: string }[] = [
  {
    names: /^(action|option)$/,
    because: 'would override the action that Holdfast requests',
    remedy: 'Remove it.',
  },
  {
    names: /pass?w|secret|token|api_?key|community|hexadecimal_kg/i,
    because: 'would put a secret in the cluster spec',
    remedy:
      'Remove it. Set `password: {fromEnv: VARIABLE}` or `password: {fromFile: PATH}` next to `options`.',
  },
  {
    names: /^(verbose|debug)/,
    because: 'makes the fence agent log its credentials',
    remedy: 'Remove it. To debug the fence agent, run it manually.',
  },
  {
    names: /^missing_as_off$/,
    because: 'reports a machine as off if the BMC cannot find it',
    remedy: 'Remove it.',
  },
]

function optionProblems(path: string, name: string, value: string): Problem[] {
  if (!/^[A-Za-z][\w-]*$/.test(name))
    return [error(path, 'option names may contain only letters, digits, _ and -', 'Use `name: value`.')]
  const at = `${path}.${name}`
  const refused = refusedOptions.find(({ names }) => names.test(optionName(name)))
  if (refused) return [error(at, `${name} ${refused.because}`, refused.remedy)]
  if (/\p{Cc}/u.test(value))
    return [
      error(at, `${name} contains a line break or another control character`, 'Put its value on one line.'),
    ]
  if (value.trim() === '') return [error(at, `${name} is empty`, 'Add a value, or remove it.')]
  if (optionName(name) === 'ssl_insecure' && !/^(1|yes|on|true)$/i.test(value))
    return [
      error(
        at,
        `fence agents skip certificate verification regardless of the value of ${name}`,
        'Remove it to verify certificates.',
      ),
    ]
  return []
}

const formerNames: Record<string, string> = { ipaddr: 'ip', port: 'plug', uuid: 'plug' }

/** The options under their current names, normalized for comparison. */
function comparable({ options }: PowerSpec): Record<string, string | undefined> {
  const all = Object.fromEntries(
    Object.entries(options).map(([name, value]) => [
      formerNames[name] ?? optionName(name),
      String(value).trim().replace(/\/$/, ''),
    ]),
  )
  const [, ip = all['ip'], port = all['ipport']] = /^([^:]+):(\d+)$/.exec(all['ip'] ?? '') ?? []
  return { ...all, ip: ip?.toLowerCase(), ipport: port === '443' || port === '623' ? undefined : port }
}

/** These options identify the machine. */
const selectors = ['ip', 'ipport', 'plug', 'target']
/** These distinguish machines only if both hosts set them, because IPMI and Redfish may reach the same BMC. */
const scopes = [
  'systems_uri',
  'auth_url',
  'cloud',
  'openrc',
  'managed',
  'namespace',
  'project',
  'region',
  'zone',
]

function isSameMachine(one: PowerSpec, other: PowerSpec): boolean {
  const [ours, theirs] = [comparable(one), comparable(other)]
  if (selectors.every((name) => ours[name] === undefined))
    return one.agent === other.agent && isDeepStrictEqual(ours, theirs)
  return (
    selectors.every((name) => ours[name] === theirs[name]) &&
    scopes.every((name) => !ours[name] || !theirs[name] || ours[name] === theirs[name])
  )
}

/** The problems with `hosts[].power` that can be found without contacting a BMC. */
export const declaredPowerProblems = (hosts: readonly HostSpec[]): Problem[] =>
  hosts.flatMap(({ name, power }, index) => {
    if (!power) return []
    const path = `cluster.spec.hosts[${index}].power.options`
    const problems = Object.entries(power.options).flatMap(([option, value]) =>
      optionProblems(path, option, String(value)),
    )
    if (power.agent === 'fence_redfish' && !comparable(power)['systems_uri'])
      problems.push(
        error(
          path,
          `${name} has no systems_uri, so fence_redfish would act on the last system that the BMC lists`,
          'Add it, for example `systems_uri: /redfish/v1/Systems/1`. The BMC lists them at /redfish/v1/Systems.',
        ),
      )
    const twin = hosts.slice(0, index).find((other) => other.power && isSameMachine(other.power, power))
    if (twin)
      problems.push(
        error(
          path,
          `${twin.name} and ${name} have the same BMC, so the wrong host could be powered off`,
          'Give each host its own `ip`, `plug` or `systems_uri`.',
        ),
      )
    return problems
  })
