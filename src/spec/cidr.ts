/** IPv4 ranges as pairs of numbers. The code is too small to need a library, and each error gets its own message. */
export interface Range {
  first: number
  last: number
  prefix: number
}

export type CidrResult = { range: Range } | { error: string; remedy: string; ipv6?: true }

const example = 'Use a CIDR such as 10.244.0.0/16.'

/** Parses `a.b.c.d/n`. Bits after the prefix must be zero, so that each range has only one spelling. */
export function parseCidr(text: string): CidrResult {
  const [address, length, ...rest] = text.split('/')
  if (text.includes(':'))
    return { error: `${text} is IPv6, which is not supported yet`, remedy: 'Use an IPv4 CIDR.', ipv6: true }
  if (address === undefined || rest.length > 0) return { error: `"${text}" is not a CIDR`, remedy: example }
  const ip = parseIpv4(address)
  if (ip === undefined) return { error: `"${text}" is not an IPv4 CIDR`, remedy: example }
  if (length === undefined)
    return {
      error: `"${text}" is an address without a prefix length`,
      remedy: `For example, use ${text}/16.`,
    }
  if (!/^(\d|[12]\d|3[0-2])$/.test(length))
    return { error: `"${text}" has the prefix length "${length}"; it must be 0 to 32`, remedy: example }
  const range = rangeOf(text)
  const { first, prefix } = range
  if (first !== ip)
    return {
      error: `${text} has host bits set beyond its /${prefix} prefix`,
      remedy: `Use ${formatIpv4(first)}/${prefix}.`,
    }
  return { range }
}

/** The network of a CIDR, or of a host's own address such as `10.0.0.5/24`. Anything else gives NaN, which overlaps nothing. */
export function rangeOf(cidr: string): Range {
  const [address = '', length = '32'] = cidr.split('/')
  const prefix = Number(length)
  const size = 2 ** (32 - prefix)
  const first = Math.floor((parseIpv4(address) ?? Number.NaN) / size) * size
  return { first, last: first + size - 1, prefix }
}

/** Returns an unsigned number, or undefined if the text is not a dotted IPv4 address. */
export function parseIpv4(text: string): number | undefined {
  const parts = text.split('.')
  if (parts.length !== 4 || !parts.every((part) => /^(0|[1-9]\d{0,2})$/.test(part) && Number(part) < 256))
    return undefined
  return parts.reduce((sum, part) => sum * 256 + Number(part), 0)
}

export const formatIpv4 = (address: number): string =>
  [24, 16, 8, 0].map((shift) => Math.floor(address / 2 ** shift) % 256).join('.')

/** Whether an address is in the network of a host's own address, such as `10.0.0.5/24`. */
export const sharesNetwork = (address: string, own: string): boolean =>
  own.includes('/') && overlaps(address, own)

/** False unless both are IPv4. */
export function isInRange(address: string, range: string): boolean {
  const [number, parsed] = [parseIpv4(address), tryRange(range)]
  return number !== undefined && parsed !== undefined && parsed.first <= number && number <= parsed.last
}

export function overlaps(one: string, other: string): boolean {
  const [a, b] = [rangeOf(one), rangeOf(other)]
  return a.first <= b.last && b.first <= a.last
}

/** The end of the machine CIDR is reserved for LoadBalancer Services: 32 addresses, or a quarter of a small network. */
export function loadBalancerRange({ last, prefix }: Range): Range {
  const length = Math.max(27, prefix + 2)
  return { first: last + 1 - 2 ** (32 - length), last, prefix: length }
}

/** Returns the range, or undefined if the text is invalid. */
export function tryRange(text: string): Range | undefined {
  const result = parseCidr(text)
  return 'range' in result ? result.range : undefined
}
