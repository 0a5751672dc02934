import { isDeepStrictEqual } from 'node:util'
import type { Problem } from '../base/errors.ts'
import { error } from '../base/errors.ts'
import type { HostSpec, PowerSpec } from './types.ts'

/** Fence agents read a dash in an option's name as an underscore. */
export const optionName = (name: string): string => name.replaceAll('-', '_')

/** Options that are refused whatever their value is. No message repeats a value, which may be a password. */
const refusedOptions: readonly { names: RegExp; because: string; remedy: string }[] = [
  {
    names: /^(action|option)$/,
    because: 'would override what Holdfast asks the fence agent to do',
    remedy: 'Remove it.',
  },
  {
    names: /pass?w|secret|token|api_?key|community|hexadecimal_kg/i,
    because: 'would put a secret into the declaration',
    remedy:
      'Remove it. Write `password: {fromEnv: VARIABLE}` or `password: {fromFile: PATH}` beside `options`.',
  },
  {
    names: /^(verbose|debug)/,
    because: 'makes the fence agent log its login',
    remedy: 'Remove it. To find a fault, run the fence agent by hand.',
  },
  {
    names: /^missing_as_off$/,
    because: 'reports a machine that the controller does not know as off',
    remedy: 'Remove it.',
  },
]

function optionProblems(path: string, name: string, value: string): Problem[] {
  if (!/^[A-Za-z][\w-]*$/.test(name))
    return [
      error(
        path,
        'the name of an option has other characters than letters, digits, _ and -',
        'Write `name: value`.',
      ),
    ]
  const at = `${path}.${name}`
  const refused = refusedOptions.find(({ names }) => names.test(optionName(name)))
  if (refused) return [error(at, `${name} ${refused.because}`, refused.remedy)]
  if (/\p{Cc}/u.test(value))
    return [
      error(at, `${name} has a line break or another control character`, 'Write its value on one line.'),
    ]
  if (value.trim() === '') return [error(at, `${name} is empty`, 'Add a value, or remove it.')]
  if (optionName(name) === 'ssl_insecure' && !/^(1|yes|on|true)$/i.test(value))
    return [
      error(
        at,
        `fence agents skip the check of certificates whatever the value of ${name} is`,
        'Remove it to have certificates checked.',
      ),
    ]
  return []
}

const formerNames: Record<string, string> = { ipaddr: 'ip', port: 'plug', uuid: 'plug' }

/** The options by their present names, in a spelling that can be compared. */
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

/** These choose the machine. */
const selectors = ['ip', 'ipport', 'plug', 'target']
/** These tell machines apart only if both hosts have them, because IPMI and Redfish may reach one controller. */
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

/** What is wrong with `hosts[].power`, as far as the declaration shows it. */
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
          `${name} has no systems_uri, so fence_redfish would switch the last system that the controller lists`,
          'Add it, for example `systems_uri: /redfish/v1/Systems/1`. The controller lists them at /redfish/v1/Systems.',
        ),
      )
    const twin = hosts.slice(0, index).find((other) => other.power && isSameMachine(other.power, power))
    if (twin)
      problems.push(
        error(
          path,
          `${twin.name} and ${name} have the same controller, so the wrong host could be switched off`,
          'Give each host its own `ip`, `plug` or `systems_uri`.',
        ),
      )
    return problems
  })
