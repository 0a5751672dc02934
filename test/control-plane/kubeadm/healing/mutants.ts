/* Each rule of healing, and the change of the source that takes it away. Without it, the search must find a history. */

export interface Mutant {
  file: string
  from: string
  to: string
  /** Histories without these words are skipped, to save time. */
  only: RegExp
}

const core = (name: string): string => `src/core/healing/${name}.ts`
const agent = (name: string): string => `src/control-plane/kubeadm/agent/${name}.ts`
const without = (file: string, from: string, to: string, only: RegExp): Mutant => ({ file, from, to, only })

export const mutants: Record<string, Mutant> = {
  'a host stays with its cluster': without(
    core('cluster'),
    'largestFirst.find((one) => !whyNotFollowed(evidence, one))',
    'serving.toSorted((one, other) => other.generation - one.generation)[0]',
    /restores bumped/,
  ),
  'only a recovery vouches for a later generation': without(
    core('cluster'),
    'cluster.isRecovered && cluster.generation >',
    'cluster.generation >',
    /restores bumped/,
  ),
  'hosts follow a recovery': without(
    core('cluster'),
    'const cluster = recovered ??',
    'const cluster =',
    /recovers/,
  ),
  'a single voter is not followed': without(
    core('cluster'),
    'const isAlone = voters === 1 && masters > 1',
    'const isAlone = false',
    /restores[^;]*same-id/,
  ),
  'a rival holds healing': without(
    core('pool'),
    'return pool.rival ?? foreignChangeIn(pool)',
    'return foreignChangeIn(pool)',
    /restores/,
  ),
  "a spare's own manifests are left alone": without(
    core('own'),
    ' || own.wasSpare',
    '',
    /restores[^;]*in-a-pod/,
  ),
  'a host keeps an incomplete set of manifests': without(
    core('own'),
    ' || !own.hasEveryManifest',
    '',
    /moves-manifest/,
  ),
  'a host that an administrator has removed does not stand by': without(
    core('own'),
    ' && !foreignChangeIn(pool)',
    '',
    /is-removed/,
  ),
  "an administrator's vacancy is not filled": without(
    core('decide'),
    'Math.max(foreignChangeMs, afterMs)',
    'afterMs',
    /is-(removed|reset)/,
  ),
  'a voter that has just been added may start': without(
    core('decide'),
    'host.member?.isAwaited',
    'false',
    /is-removed/,
  ),
  'a voter beyond the declared number is removed': without(
    core('decide'),
    'const unserved = situation.masters - servingIn(situation).length',
    'const unserved = downIn(situation).length',
    /is-added/,
  ),
  'a voter that stands by joins again': without(
    core('decide'),
    "(isStandingBy ? 'it stands by as a spare' : undefined)",
    'undefined',
    /is-(added|reverted)/,
  ),
  "a successor's links are tested": without(
    core('decide'),
    '.filter((host) => isTested(situation, host))',
    '',
    /refuses|is-cut-from|cannot-reach/,
  ),
  "a successor's disk is tested": without(
    agent('self-test'),
    'isStandingBy ? diskProblem(isNeeded) : undefined',
    'undefined',
    /read-only/,
  ),
  'each removal has its own successor': without(
    core('decide'),
    'isLenient(situation) ? Math.min(1, unserved) : unserved',
    'Math.min(1, unserved)',
    /,e spares.*old-etcd/,
  ),
  'keys are compared': without(
    core('successor'),
    'return count(report?.keys) >= Math.max(1, ...all.map(count))',
    'return true',
    /keys/,
  ),
  'leadership moves to a voter with better links': without(
    core('decide'),
    'situation.betterLeader.countedMs >= noticeMs',
    'false',
    /a is-cut-from/,
  ),
  'a learner that does not answer gives way': without(
    core('decide'),
    'countedMs >= startsWithinMs',
    'false',
    /cannot-join/,
  ),
  'a single voter finishes a swap': without(
    core('cluster'),
    ' && !cluster.isSwapping',
    '',
    /is-(reset|removed)/,
  ),
  'a zone with the quorum is named': without(
    core('warnings'),
    '    zoneWarning(situation),\n',
    '',
    /spares.*zones/,
  ),
  'an agent that has stalled decides again': without(
    agent('lead'),
    ' && host.nowMs() - atMs < noticeMs',
    '',
    /sleeps-before/,
  ),
  '"off" counts only after "on"': without(
    core('power'),
    'isConfirmed(situation.confirmed, host)',
    'true',
    /power.*is-cloned/,
  ),
  'a spare is no worker': without(
    core('power-watch'),
    ' && !spares.includes(name)',
    '',
    /spares.*power.*x,y\S* is-cut-off/,
  ),
  'a worker stays on unless another could take its pods': without(
    core('power-watch'),
    'all.length < 2 || hasRoom',
    'true',
    /power.*[xy] dies/,
  ),
  'a master is switched on without a quorum': without(
    agent('power-undo'),
    '!mayBeOff(entries[name])',
    'true',
    /power/,
  ),
}
