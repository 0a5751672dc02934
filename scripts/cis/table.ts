import { page, table } from '../reference/markdown.ts'
import type { Item } from './checks.ts'
import { controlPlane } from './control-plane.ts'
import type { Evidence } from './evidence.ts'
import { nodes } from './nodes.ts'
import { policies } from './policies.ts'

const sections: [title: string, items: readonly Item[]][] = [
  ['Control plane and etcd', controlPlane],
  ['Nodes', nodes],
  ['Policies', policies],
]

/** Checks every item. `problems` has those that should hold and do not; `table` is what the page shows if all hold. */
export function judge(evidence: Evidence): { problems: string[]; table: string } {
  const problems = sections.flatMap(([, items]) =>
    items.flatMap(([id, says, check]) =>
      typeof check === 'string' ? [] : check(evidence).map((problem) => `${id} ${says}: ${problem}`),
    ),
  )
  return { problems, table: statusTables() }
}

/** The items that are checked, and then the others, grouped by their explanation. */
function statusTables(): string {
  const others = Map.groupBy(
    sections.flatMap(([, items]) => items).filter(([, , check]) => typeof check === 'string'),
    ([, , explanation]) => String(explanation),
  )
  return page([
    table(
      ['Section', 'Passed'],
      sections.map(([title, items]) => [title, checkedRanges(items).join(', ')]),
    ),
    table(
      ['Other items', 'Status'],
      [...others].map(([explanation, some]) => [
        some.map(([id, says]) => `${id} ${says}`).join(' <br>'),
        explanation,
      ]),
    ),
  ])
}

/** Consecutive checked items, such as `1.1.1 to 1.1.11`. */
function checkedRanges(items: readonly Item[]): string[] {
  const runs: string[][] = [[]]
  for (const [id, , check] of items) {
    if (typeof check === 'string') runs.push([])
    else runs.at(-1)?.push(...id.split(', '))
  }
  return runs.flatMap((ids) => (ids.length > 2 ? [`${ids[0]} to ${ids.at(-1)}`] : ids))
}

const begin = '<!-- Written by scripts/cis-benchmark.ts. -->\n'

/** The page with these tables instead of its own. */
export function withTable(text: string, tables: string): string {
  const [before] = text.split(begin)
  return `${before}${begin}\n${tables}`
}
