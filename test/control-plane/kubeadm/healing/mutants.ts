import type { Focus } from './history.ts'

/* Each rule of healing, and the change of the source that takes it away. Without it, the search must find a history. */

export interface Mutant extends Focus {
  file: string
  from: string
  to: string
}

const core = (name: string): string => `src/core/healing/${name}.ts`
const agent = (name: string): string => `src/control-plane/kubeadm/agent/healing/${name}.ts`
const without = (file: string, from: string, to: string, verbs: string, story?: RegExp): Mutant => ({
  file,
  from,
  to,
  verbs: verbs.split(' '),
  story,
})

export const mutants: Record<string, Mutant> = {
  'a host stays with its cluster': without(
    core('cluster'),
    'largestFirst.find((one) => !whyNotFollowed(evidence, one))',
    'serving.toSorted((one, other) => other.generation - one.generation)[0]',
    'dies restores',
    /bumped/,
  ),
  'only a recovery vouches for a later generation': without(
    core('cluster'),
    'cluster.isRecovered && cluster.generation >',
    'cluster.generation >',
    'dies restores',
    /bumped/,
  ),
  'hosts follow a recovery': without(
    core('cluster'),
    'const cluster = recovered ??',
    'const cluster =',
    'dies recovers',
    /recovers/,
  ),
  'a single voter is not followed': without(
    core('cluster'),
    'const isAlone = voters === 1 && masters > 1',
    'const isAlone = false',
    'dies restores',
    /same-id/,
  ),
  'a single voter is no member of a larger cluster': without(
    core('cluster'),
    '!etcd.isAlone ||',
    'true ||',
    'dies restores',
    /a restores[^;]*same-id/,
  ),
  "an unreachable member with another cluster's data pauses healing": without(
    agent('healing'),
    'otherData && !isStandingBy',
    'false',
    'restores',
    /spares.*for-all/,
  ),
  'a member that was removed as damaged stops although it responds': without(
    agent('pool'),
    '!state && isRemovedAsDamaged(own, cluster)',
    'false',
    'leads restores',
    /[bc] leads.*a restores[^;]*same-id/,
  ),
  'a doubt pauses healing': without(
    core('pool'),
    'operatorsWorkIn(pool) ?? anomalyIn(pool)',
    'operatorsWorkIn(pool)',
    'dies restores forces-new-cluster',
    /spares/,
  ),
  "a previous member's data is lost data": without(
    core('cluster'),
    'owner.memberId !== own.memberId',
    'false',
    'is-snapshotted loses-data',
    /^masters a,b,c (?!spares)/,
  ),
  'a removal waits for a better leader': without(
    core('decide'),
    'if (better)',
    'if (false)',
    'etcd-hangs is-cut-from',
    /^masters a,b,c spares.*([bc]) etcd-works.*a is-cut-from \1/,
  ),
  'a removal waits for the tests of links': {
    ...without(
      core('decide'),
      'linksTestedMs = 10_000',
      'linksTestedMs = 0',
      'is-cut-from',
      /^masters a,b,c spares d .*reversed.*has-everything; pass [12]0s; a is-cut-from c/,
    ),
    // c uses up its wait while it has no successor.
    given: [
      { begin: 'c etcd-hangs', end: 'c etcd-works', atMs: 0, forMs: 70_000 },
      { begin: 'd lacks an image', end: 'd has-everything', atMs: 0, forMs: 70_000 },
    ],
  },
  "a former master's restore holds healing": without(
    core('pool'),
    ' ?? spareAnomalyIn(pool)',
    '',
    'dies loses-data restores',
    /spares.*for-all/,
  ),
  'a rival holds healing': without(core('pool'), ' ?? rivalIn(pool)', '', 'dies restores', /restores/),
  "a spare's own manifests are left alone": without(
    core('own'),
    ' || own.wasSpare',
    '',
    'restores',
    /in-a-pod/,
  ),
  'a host keeps an incomplete set of manifests': without(
    core('own'),
    ' || !own.hasEveryManifest',
    '',
    'moves-manifest',
  ),
  'a host that an administrator has removed does not stand by': without(
    core('own'),
    ' && !manualChangeIn(pool)',
    '',
    'is-removed',
  ),
  "an administrator's vacancy is not filled": without(
    core('decide'),
    'Math.max(manualChangeMs, afterMs)',
    'afterMs',
    'is-removed',
  ),
  'a voter that has just been added may start': without(
    core('decide'),
    'host.member?.isAwaited',
    'false',
    'is-removed',
  ),
  'a voter beyond the declared number is removed': without(
    core('decide'),
    'const unserved = situation.masters - servingIn(situation).length',
    'const unserved = downIn(situation).length',
    'dies is-made-a-voter',
    /spares.*voter/,
  ),
  'a voter that stands by rejoins': without(
    core('decide'),
    "(isStandingBy ? 'it stands by as a spare' : undefined)",
    'undefined',
    'dies is-snapshotted',
    /spares d .*d is-snapshotted.* dies.*d is-reverted/,
  ),
  "a replacement's links are tested": without(
    core('decide'),
    '.filter((host) => isTested(situation, host))',
    '',
    'dies refuses cannot-reach',
    /spares/,
  ),
  "a replacement's disk is tested": without(
    agent('healing'),
    'isStandingBy ? diskProblem(isNeeded) : undefined',
    'undefined',
    'dies turns-read-only',
    /spares/,
  ),
  'each removal has its own replacement': without(
    core('decide'),
    'isLenient(situation) ? 1 : downIn(situation).length',
    '1',
    'dies',
    /,e spares.*old-etcd/,
  ),
  'keys are compared': without(
    core('replacement'),
    'return count(report?.keys) >= Math.max(1, ...all.map(count))',
    'return true',
    'dies has-other-keys loses-data',
  ),
  'leadership moves to a voter with better links': without(
    core('watch'),
    'theirs.length > own.length',
    'false',
    'is-cut-from',
    /a is-cut-from/,
  ),
  'a learner that does not respond gives way': without(
    core('decide'),
    'countedMs >= startsWithinMs',
    'false',
    'dies cannot-join',
    /spares.*cannot-join/,
  ),
  'a single voter finishes a failover': without(
    core('cluster'),
    ' && !cluster.isFailingOver',
    '',
    'dies is-reset sleeps-after-record cannot-join',
    /,c spares/,
  ),
  'a zone with the quorum is named': without(
    core('warnings'),
    '    zoneWarning(situation),\n',
    '',
    'dies',
    /spares.*zones/,
  ),
  'an agent that has stalled decides again': without(
    agent('lead'),
    ' && host.nowMs() - atMs < noticeMs',
    '',
    'dies sleeps-before-record has-other-keys',
    /sleeps/,
  ),
  '"off" counts only after "on"': without(
    core('power'),
    'isConfirmed(situation.confirmed, host)',
    'true',
    'is-cloned is-cut-off',
    /power.*is-cloned/,
  ),
  'a spare is no worker': without(
    core('power-watch'),
    ' && !spares.includes(name)',
    '',
    'is-cut-off',
    /spares.*power/,
  ),
  'a worker stays on unless another could take its pods': without(
    core('power-watch'),
    'all.length < 2 || hasSpace',
    'true',
    'dies is-cut-off',
    /x,y power.*[xy] dies/,
  ),
  'a master is powered on without quorum': without(
    'src/control-plane/kubeadm/agent/fencing/fencing-undo.ts',
    '!mayBeOff(entries[name])',
    'true',
    'dies is-cut-off',
    /,c workers.*power/,
  ),
}
