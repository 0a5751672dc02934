/** Compares versions of packages by the rules of deb-version(7). Negative when `one` is older. Pure. */
export function compareDebianVersions(one: string, other: string): number {
  const [left, right] = [split(one), split(other)]
  return (
    left.epoch - right.epoch ||
    compare(left.upstream, right.upstream) ||
    compare(left.revision, right.revision)
  )
}

function split(version: string): { epoch: number; upstream: string; revision: string } {
  const [, epoch = '0', upstream = '', revision = ''] = /^(?:(\d+):)?(.*?)(?:-([^-]*))?$/.exec(version) ?? []
  return { epoch: Number(epoch), upstream, revision }
}

/** Text and numbers take turns. */
function compare(one: string, other: string): number {
  const [left = [], right = []] = [one, other].map((text) => [...text.matchAll(/(\D*)(\d*)/g)])
  for (let at = 0; at < Math.max(left.length, right.length); at++) {
    const [, leftText = '', leftNumber = ''] = left[at] ?? []
    const [, rightText = '', rightNumber = ''] = right[at] ?? []
    const difference = compareText(leftText, rightText) || Number(leftNumber) - Number(rightNumber)
    if (difference !== 0) return difference
  }
  return 0
}

function compareText(one: string, other: string): number {
  for (let at = 0; at < Math.max(one.length, other.length); at++) {
    const difference = rank(one[at]) - rank(other[at])
    if (difference !== 0) return difference
  }
  return 0
}

/** A tilde sorts before the end of the text, and letters before all other characters. */
function rank(character: string | undefined): number {
  if (character === undefined) return 0
  if (character === '~') return -1
  return character.charCodeAt(0) + (/[a-z]/i.test(character) ? 0 : 256)
}
