import {
  currentReport,
  isVoter,
  namesOf,
  type Pool,
  servingIn,
  votersIn,
  whyHeld,
  whyPaused,
} from './pool.ts'

/** What the agent beside etcd's leader knows after one observation. Hosts are named by their nodes. */
export interface Leadership {
  self: string
  /** The hosts whose members vote. */
  voters: readonly string[]
  /** The other masters and spares. */
  spares: readonly string[]
  /** Those whose members answer the leader with a quorum. */
  serving: readonly string[]
  /** Those whose members answer any voter, according to its last report. */
  reached: readonly string[]
  /** Why nothing may be healed now, such as an operator's command. */
  pause: string | undefined
  /** Why nothing new may begin, such as a power cut after which other hosts may still be starting. */
  hold: string | undefined
}

/** What will happen to a host, or why nothing will. */
export interface HealingNote {
  host: string
  text: string
  /** The time until the step that `text` ends with. */
  inMs?: number
  /** Healing leaves this to an operator, so it also becomes an event. */
  needsOperator?: boolean
}

export function leadershipOf(
  situation: Pool & { self: string; isBooting: boolean; isDrilled: boolean },
): Leadership {
  const { self, hosts, isBooting, isDrilled } = situation
  const [voters, serving] = [namesOf(votersIn(situation)), servingIn(situation)]
  return {
    self,
    voters,
    spares: namesOf(hosts.filter((host) => !isVoter(host))),
    serving: namesOf(serving),
    // A voter whose agent is silent may reach any host.
    reached: [...new Set(serving.flatMap((host) => currentReport(host)?.reaches ?? voters))],
    // A drill must be able to undo its fault, so no host is switched off meanwhile.
    pause: whyPaused(situation) ?? (isDrilled ? 'a drill is running' : undefined),
    hold: whyHeld(situation) ?? (isBooting ? "the leader's host has only just started" : undefined),
  }
}
