import { kubernetes } from '../base/constants.ts'

/** `v1.36.3` and `1.36.3` are the same version. Specs store the second form. */
export const withoutV = (version: string): string => version.replace(/^v(?=\d)/, '')

type Version = readonly [major: number, minor: number, patch: number]

export function versionNumbers(version: string): Version {
  const [major = 0, minor = 0, patch = 0] = withoutV(version).split('.').map(Number)
  return [major, minor, patch]
}

/** `1.37.3` → `1.37`. */
export const minorOf = (version: string): string => versionNumbers(version).slice(0, 2).join('.')

/** Negative when `one` is older. Takes `1.36.3` and `v1.36.3`. */
export function compareVersions(one: string, other: string): number {
  const [left, right] = [versionNumbers(one), versionNumbers(other)]
  return left[0] - right[0] || left[1] - right[1] || left[2] - right[2]
}

const [oldest] = kubernetes.minorVersions
const newest = minorOf(kubernetes.defaultVersion)

/** For help texts and remedies. */
export const supportedRange = `any patch of ${oldest} to ${newest}`

/** What is wrong with the version, with a remedy; undefined if it is supported. */
export function versionError(version: string): { message: string; remedy: string } | undefined {
  const wanted = withoutV(version)
  const unsupported = (message: string) => ({
    message,
    remedy: `Use ${supportedRange}, such as ${kubernetes.defaultVersion}.`,
  })
  if (!/^(0|[1-9]\d*)(\.(0|[1-9]\d{0,3})){1,2}$/.test(wanted))
    return unsupported(`"${version}" is not a Kubernetes version`)
  if (compareVersions(minorOf(wanted), oldest) < 0)
    return unsupported(`Kubernetes ${wanted} is too old; the oldest supported is ${oldest}`)
  if (compareVersions(minorOf(wanted), newest) > 0)
    return unsupported(`Kubernetes ${wanted} is too new; the newest supported is ${newest}`)
  if (wanted === minorOf(wanted))
    return unsupported(`${wanted} is not a complete version: the patch number is missing`)
  return undefined
}

/** Whether this kubelet uses the cgroup driver that its runtime reports, rather than its own setting (KEP-4033). */
export const asksForCgroupDriver = (version: string): boolean => compareVersions(version, '1.31.0') >= 0
