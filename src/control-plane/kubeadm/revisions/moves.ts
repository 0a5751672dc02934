import type { HostSpec } from '../../../spec/types.ts'
import type { Revision } from '../host/revision.ts'

/**
 * SSH addresses belong to a workstation, so revisions do not spread them. A master's move is an exception. It is a
 * field in the revision's authors, which earlier releases ignore. Pure.
 */

export interface Move {
  name: string
  from: string
  to: string
}

export const movePath = ({ name, from, to }: Move): string => `address of ${name} from ${from} to ${to}`

export const movesSince = (base: Revision | undefined, newest: Revision): Move[] =>
  Object.entries(newest.authors).flatMap(([path, author]) => {
    const [, name, from = '', to = ''] = /^address of (\S+) from ([\d.]+) to ([\d.]+)$/.exec(path) ?? []
    return name && base?.authors[path] !== author ? { name, from, to } : []
  })

/** A host that is reached by its name, or at another address, stays as it is. */
export const followMoves = (hosts: readonly HostSpec[], moves: readonly Move[]): HostSpec[] =>
  hosts.map((host) => moves.reduce(follow, host))

function follow(host: HostSpec, { name, from, to }: Move): HostSpec {
  const jump = host.jump?.replace(/[\d.]+(?=(:\d+)?$)/, (address) => (address === from ? to : address))
  return {
    ...host,
    ...(host.name === name && host.address === from && { address: to }),
    ...(jump && { jump }),
  }
}
