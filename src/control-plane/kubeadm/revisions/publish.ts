import { randomUUID } from 'node:crypto'
import { sha256Of } from '../../../base/digest.ts'
import { blocker, HoldfastError, messageOf, type Problem } from '../../../base/errors.ts'
import { warn } from '../../../base/events.ts'
import { printable } from '../../../base/printable.ts'
import { timestamp } from '../../../base/time-limit.ts'
import { majority } from '../../../core/quorum/majority.ts'
import type { PlanStep } from '../../../core/steps.ts'
import { poolAmong } from '../../../spec/host-roles.ts'
import type { Declaration } from '../../../spec/types.ts'
import { writeCluster } from '../../../spec/write.ts'
import { keys } from '../../../state/store/keys.ts'
import { operatorName } from '../connect/operator-lock.ts'
import {
  borrowedBackupKey,
  type Revision,
  type SpecCache,
  type SpecContent,
  writeSpecCache,
} from '../host/revision.ts'
import { clusterIn } from '../host/settings.ts'
import { localContent, referencedValues } from './cache.ts'
import { type HostCopy, writeCopy } from './copies.ts'
import { describeRevision, isSameRevision } from './decide.ts'
import { backupKeyPath, contentChanges, describeChange, referencePath } from './fields.ts'
import { appliedFile, fileOf, formerValueEntries, isBehind, numberedAuthors } from './history.ts'
import { followMoves, type Move, movePath } from './moves.ts'
import { type SpecSurvey, type SyncContext, surveySpec } from './sync.ts'

export const authorNow = (): string => `${operatorName()} at ${timestamp()}`

/** The revision with this content: the base itself if nothing has changed. */
function nextRevision(cache: SpecCache, content: SpecContent, moves: readonly Move[]): Revision {
  const { base, isFromFile } = cache
  const changed = base
    ? [...contentChanges(base, content).map(({ path }) => path), ...moves.map(movePath)]
    : content.backupKeys.map(backupKeyPath)
  if (base?.revision && changed.length === 0 && !hasCaughtUp(cache, content)) return base
  const [author, revision, file] = [authorNow(), (base?.revision ?? 0) + 1, fileOf(cache, content)]
  // A job may go back to a value that it has replaced itself.
  const replaced = base && !isFromFile ? referencedValues(base) : new Map<string, string>()
  return {
    ...content,
    lineage: base?.lineage || randomUUID(),
    revision,
    author,
    authors: {
      ...base?.authors,
      ...Object.fromEntries(changed.map((path) => [path, author])),
      ...(base && numberedAuthors(base, content, author)),
      ...(base && formerValueEntries(base, replaced, referencedValues(content))),
      ...(file && appliedFile(file, revision)),
    },
  }
}

/** Someone has copied other operators' changes into a job's file. The hosts must know, or it could not change them. */
function hasCaughtUp(cache: SpecCache, content: SpecContent): boolean {
  const file = fileOf(cache, content)
  return !!file && !!cache.base && isBehind(file, cache.base)
}

const poolIn = (content: SpecContent): string[] =>
  poolAmong(clusterIn(content).spec.hosts ?? []).map(({ name }) => name)

/** The reachable masters and spares, and the hosts that are about to lose that role. */
const targetsOf = ({ copies, own }: SpecSurvey, content: SpecContent): HostCopy[] =>
  copies.filter((copy) =>
    own.includes(copy)
      ? copy.sha256 !== undefined || poolIn(content).includes(copy.host)
      : copy.identity.length === 0 && poolIn(content).includes(copy.host),
  )

/**
 * The step that stores the spec on the masters and spares. It comes before any change to them, so that every operator
 * can resume an interrupted plan, and none reverts it by accident.
 * @param planned the backup destination record, if an earlier step changes it
 */
export async function planRevision(
  { store }: SyncContext,
  survey: SpecSurvey,
  declaration: Declaration,
  planned: Pick<SpecContent, 'destination'> | undefined,
): Promise<{ steps: PlanStep[]; problems: Problem[] }> {
  const { cache } = survey
  const { base } = cache
  const content = { ...(await localContent(store, declaration, base)), ...planned }
  const [hasKey, pool] = [await store.get(keys.backupKey(declaration.cluster.metadata.name)), poolIn(content)]
  const changes = [
    ...(base ? contentChanges(base, content) : []).map((change) => describeChange(change, base?.authors)),
    ...(base?.revision && !hasKey && !borrowedBackupKey(cache) ? ['local backup public key: added'] : []),
  ]
  if (changes.length === 0 && hasCaughtUp(cache, content))
    changes.push("no field changes; records that the file has the other operators' changes")
  const problems = staleReferenceProblems(survey, content)
  const step = (hosts: readonly string[], reason: string): PlanStep[] =>
    hosts.length > 0 ? [{ action: 'store-spec', where: `spec on ${hosts.join(', ')}`, reason, changes }] : []
  if (!base?.revision) return { problems, steps: step(pool, 'stores revision 1') }
  if (changes.length > 0)
    return { problems, steps: step(pool, `revision ${base.revision + 1} replaces ${describeRevision(base)}`) }
  const behind = targetsOf(survey, content).filter(({ revision }) => !isSameRevision(revision, base))
  return {
    problems,
    steps: step(
      behind.map(({ host }) => host),
      `copies ${describeRevision(base)}`,
    ),
  }
}

/** A file or variable can be as stale as the spec. */
const staleReferenceProblems = ({ cache }: SpecSurvey, content: SpecContent): Problem[] =>
  [...referencedValues(content)]
    .filter(([key, text]) => cache.superseded?.[key]?.includes(sha256Of(text)))
    .map(([key]) =>
      blocker(
        'host.environment',
        printable(
          `${key} is out of date on this workstation; it was changed by ${cache.base?.authors[referencePath(key)] ?? 'another operator'}`,
        ),
        "Update it, or remove it to use the cluster's value. To revert that change, run `holdfast replace --force` first.",
      ),
    )

/**
 * Stores the workstation's spec on the hosts. The caller holds the operator lock.
 * @param amend changes the newest revision instead, so that unapplied edits stay on the workstation. Without copies on
 * the hosts, nothing is stored then.
 * @throws HoldfastError `declaration-conflict`, `host-unreachable`
 */
export async function publishSpec(
  context: SyncContext,
  name: string,
  amend?: (base: SpecContent, local: SpecContent) => SpecContent,
  moves: readonly Move[] = [],
): Promise<void> {
  const survey = await surveySpec(context, name)
  const { cache, local, newest } = survey
  const { base, isFromFile, isUndone } = cache
  if ((newest?.revision ?? 0) > (base?.revision ?? 0)) throw overtaken(name)
  if (amend && !newest?.revision) return
  const next = nextRevision(cache, amend && base ? amend(base, local) : local, moves)
  if (!amend) announce(context, survey)
  await storeRevision(context, survey, next)
  // Without a base, this workstation is creating the cluster.
  await writeSpecCache(context.store, name, {
    ...cache,
    base: next,
    isFromFile: base && isFromFile,
    isUndone: amend && isUndone,
  })
}

/** Stores a revision from which the other workstations learn the masters' new addresses. */
export function publishMoves(context: SyncContext, name: string, moves: readonly Move[]): Promise<void> {
  function amend(base: SpecContent): SpecContent {
    const { spec, ...cluster } = clusterIn(base)
    const hosts = followMoves(spec.hosts ?? [], moves)
    return { ...base, declaration: writeCluster({ ...cluster, spec: { ...spec, hosts } }) }
  }
  return publishSpec(context, name, amend, moves)
}

/** With --yes, the plan is only printed at the end, and a rerun after a failure no longer has these changes. */
function announce({ report }: SyncContext, { cache: { base }, local }: SpecSurvey): void {
  for (const change of base ? contentChanges(base, local) : [])
    report({ type: 'note', message: `  ${describeChange(change, base?.authors)}` })
}

/** A majority of the hosts is enough, so that a master with a broken disk can still be replaced. */
export async function storeRevision(
  { report }: SyncContext,
  survey: SpecSurvey,
  next: Revision,
): Promise<void> {
  const { cluster, hosts } = survey
  const { name } = cluster.metadata
  const targets = targetsOf(survey, next)
  const results = await Promise.all(
    hosts.flatMap((host) => {
      const copy = targets.find((one) => one.host === host.name)
      if (!copy) return []
      return isSameRevision(copy.revision, next) || writeCopy(host, next, copy.sha256).catch(messageOf)
    }),
  )
  if (results.includes(false)) throw overtaken(name)
  const failures = results.filter((result) => typeof result === 'string')
  if (results.length - failures.length < majority(Math.max(1, results.length)))
    throw new HoldfastError(
      'host-unreachable',
      [`Cannot store the spec of ${name} on a majority of its masters and spares`, ...failures].join('\n'),
      { remedy: 'Check that they are reachable and have free disk space, then rerun the command.' },
    )
  for (const failure of failures) warn(report, `A host keeps an older revision of the spec. ${failure}`)
}

const overtaken = (cluster: string): HoldfastError =>
  new HoldfastError(
    'declaration-conflict',
    `The spec of ${cluster} changed on its hosts after the plan was made`,
    {
      remedy: 'Rerun the command to see that change.',
    },
  )
