import type { Problem } from '../common/errors.ts'
import { assignSeats } from './defaults.ts'
import { hostGroups } from './master-groups.ts'
import { inOrder, parseDocuments, type SpecDocument } from './parse.ts'
import { repairProblems } from './repair.ts'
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
          message: 'there is no Cluster',
          remedy: 'Add a document with kind: Cluster.',
        },
      ],
    }
  if (second) {
    const message = `there are ${clusters.length} Clusters: ${clusters.map((one) => one.metadata.name).join(', ')}`
    return {
      problems: [{ severity: 'error', path: 'cluster', message, remedy: 'Declare one cluster at a time.' }],
    }
  }
  const { hosts } = cluster.spec
  const groups = hosts ? hostGroups(cluster.metadata.name, hosts) : documents.filter(isGroup)
  return { declaration: { cluster, groups: assignSeats(groups) }, problems: [] }
}

/**
 * Reads, combines and validates a whole cluster from one file. Reports every problem with its line and column.
 * Without errors the result has a declaration.
 */
export function loadDeclaration(
  text: string,
  file: string,
  circumstances: Circumstances = {},
): { declaration?: Declaration; problems: Problem[] } {
  const parsed = parseDocuments(text, file, { taken: routesOf(circumstances) })
  if (!parsed.complete) return { problems: parsed.problems }
  const joined = joinDocuments(parsed.documents)
  const { declaration } = joined
  if (!declaration) {
    const clusters = parsed.documents.flatMap((document, index) => (isCluster(document) ? [index] : []))
    const position = parsed.locate(clusters[1] ?? 0, ['kind'])
    return {
      problems: [
        ...parsed.problems,
        ...joined.problems.map((problem) => ({ ...problem, file, ...position })),
      ],
    }
  }
  const groupIndexes = parsed.documents.flatMap((document, index) => (isGroup(document) ? [index] : []))
  const clusterIndex = parsed.documents.findIndex(isCluster)
  // Existing hosts take their groups from the list of hosts, so the file's own are not in the declaration.
  const dropped = declaration.cluster.spec.hosts ? parsed.documents.filter(isGroup) : []
  const all = [
    ...validateDeclaration(declaration, circumstances),
    ...repairProblems(declaration.cluster, dropped),
  ]
  const found = all.map((problem) => {
    const [root, ...path] = pathParts(problem.path)
    const index = root === 'groups' ? (groupIndexes[Number(path.shift())] ?? clusterIndex) : clusterIndex
    return { ...problem, file, ...parsed.locate(index, path) }
  })
  const problems = inOrder([...parsed.problems, ...found])
  const broken = problems.some((problem) => problem.severity === 'error' && problem.blocks !== 'update')
  return { ...(broken ? {} : { declaration }), problems }
}

/** The inverse of `pathText`: `groups[2].spec.zones[0]`. */
function pathParts(path: string): (string | number)[] {
  return [...path.matchAll(/\["([^"]*)"\]|\[(\d+)\]|([\w-]+)/g)].map(([, quoted, index, word]) =>
    index === undefined ? (quoted ?? word ?? '') : Number(index),
  )
}
