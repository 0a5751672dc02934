import { isDeepStrictEqual } from 'node:util'
import { error, type Problem, warning } from '../base/errors.ts'
import { assignSeats } from './defaults.ts'
import { inputLimits, type Source } from './input.ts'
import { hostGroups } from './master-groups.ts'
import { inOrder, type ParsedFile, type ParseOptions, parseDocuments, type SpecDocument } from './parse.ts'
import type { ClusterSpec, Declaration, InstanceGroupSpec } from './types.ts'
import { type Circumstances, routesOf, validateDeclaration } from './validate.ts'

const isCluster = (document: SpecDocument): document is ClusterSpec => document.kind === 'Cluster'
const isGroup = (document: SpecDocument): document is InstanceGroupSpec => document.kind === 'InstanceGroup'

/**
 * Combines the documents of one cluster: exactly one Cluster, and seats for masters without one. Groups keep their
 * order.
 */
export function joinDocuments(documents: readonly SpecDocument[]): {
  declaration?: Declaration
  problems: Problem[]
} {
  const clusters = documents.filter(isCluster)
  const [cluster, second] = clusters
  if (!cluster)
    return {
      problems: [
        {
          severity: 'error',
          path: 'cluster',
          message: 'no Cluster document found',
          remedy: 'Add a document with kind: Cluster.',
        },
      ],
    }
  if (second) {
    const message = `found ${clusters.length} Clusters: ${clusters.map((one) => one.metadata.name).join(', ')}`
    return {
      problems: [{ severity: 'error', path: 'cluster', message, remedy: 'Declare one cluster at a time.' }],
    }
  }
  const { hosts } = cluster.spec
  const groups = hosts ? hostGroups(cluster.metadata.name, hosts) : documents.filter(isGroup)
  return { declaration: { cluster, groups: assignSeats(groups) }, problems: [] }
}

/**
 * Reads, combines and validates a whole cluster. Reports every problem with its file, line and column. Without errors
 * the result has a declaration.
 */
export function loadDeclaration(
  sources: readonly Source[],
  { hostRoutes = [], ...options }: Circumstances & Pick<ParseOptions, 'importer'> = {},
): { declaration?: Declaration; problems: Problem[] } {
  const parsed = parseDocuments(sources, { ...options, isWhole: true, taken: routesOf({ hostRoutes }) })
  if (!parsed.complete) return { problems: parsed.problems }
  const { declaration, problems: unjoined } = joinDocuments(parsed.documents)
  if (!declaration) {
    const clusters = parsed.documents.flatMap((document, index) => (isCluster(document) ? [index] : []))
    const position = parsed.locate(clusters[1] ?? 0, ['kind'])
    return { problems: [...parsed.problems, ...unjoined.map((problem) => ({ ...problem, ...position }))] }
  }
  const unfit = unfitDocuments(declaration.cluster, parsed.documents)
  const found = unfit.some(({ severity }) => severity === 'error')
    ? unfit
    : [...unfit, ...validateDeclaration(declaration, { hostRoutes })]
  const problems = inOrder([...parsed.problems, ...located(parsed, found)])
  const broken = problems.some((problem) => problem.severity === 'error' && problem.blocks !== 'update')
  return { ...(broken ? {} : { declaration }), problems }
}

/** Adds positions to problems whose paths begin with `cluster`, or with `groups[i]` for the files' groups. */
export function located({ documents, locate }: ParsedFile, problems: readonly Problem[]): Problem[] {
  const groupIndexes = documents.flatMap((document, index) => (isGroup(document) ? [index] : []))
  const clusterIndex = documents.findIndex(isCluster)
  return problems.map((problem) => {
    const [root, ...path] = pathParts(problem.path)
    const index = root === 'groups' ? (groupIndexes[Number(path.shift())] ?? clusterIndex) : clusterIndex
    return { ...problem, ...locate(index, path) }
  })
}

/**
 * Finds documents that would be lost or misread. Earlier releases stored such input, so this is not part of
 * `validateDeclaration`.
 */
export function unfitDocuments({ spec }: ClusterSpec, documents: readonly SpecDocument[]): Problem[] {
  const groups = documents.filter(isGroup)
  if (groups.length > inputLimits.groups)
    return [
      error(
        `groups[${inputLimits.groups}]`,
        `there are more than ${inputLimits.groups} groups`,
        'Use fewer, larger groups.',
      ),
    ]
  if (!spec.hosts) return []
  if (spec.cloud !== 'hosts')
    return [
      error(
        'cluster.spec.cloud',
        `cloud ${spec.cloud} does not use a list of hosts`,
        'Set `cloud: hosts`, or remove the list.',
      ),
    ]
  // Without a Cluster, the whole input would have no effect.
  const problem = documents.some(isCluster) ? warning : error
  return groups.flatMap((group, index) =>
    followsFromHosts(group)
      ? []
      : problem(
          `groups[${index}]`,
          `existing hosts have no instance groups, so ${group.metadata.name} would have no effect`,
          'Remove this document. Set labels and taints with kubectl.',
        ),
  )
}

/** `get` shows such groups for hosts. */
function followsFromHosts({ metadata, spec }: InstanceGroupSpec): boolean {
  const { role: _role, zones: _zones, size: _size, seat: _seat, ...others } = spec
  return (
    /^(nodes|master-hosts(-\d+)?)$/.test(metadata.name) &&
    isDeepStrictEqual(others, { securityGroups: [], nodeLabels: {}, taints: [] })
  )
}

/** The inverse of `pathText`: `groups[2].spec.zones[0]`. */
function pathParts(path: string): (string | number)[] {
  return [...path.matchAll(/\["([^"]*)"\]|\[(\d+)\]|([\w-]+)/g)].map(([, quoted, index, word]) =>
    index === undefined ? (quoted ?? word ?? '') : Number(index),
  )
}
