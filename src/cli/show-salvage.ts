import { printable } from '../base/printable.ts'
import type { Salvage } from '../operations/recovery/salvage.ts'
import { andList, counted } from '../spec/nearest.ts'
import { renderTable } from './print.ts'

const maxShownDoubts = 20

/** etcd's paths for kinds that have another name in the API. */
const kinds: Record<string, string> = {
  minions: 'nodes',
  'services/specs': 'services',
  'services/endpoints': 'endpoints',
  ingress: 'ingresses',
  controllers: 'replicationcontrollers',
}

/** As kubectl names it. */
const kindOf = (path: string): string => kinds[path] ?? path.split('/').reverse().join('.')

export const salvageAsData = ({ isExact, reasons, counts, doubts, readBack }: Salvage) => ({
  exact: isExact,
  reasons,
  objects: Object.fromEntries(Object.entries(counts).map(([path, count]) => [kindOf(path), count])),
  doubts,
  ...(readBack && { decoded: readBack.objects, unchecked: readBack.unchecked }),
})

export function salvageText(salvage: Salvage): string {
  const { exact, reasons, objects, doubts, decoded, unchecked = [] } = salvageAsData(salvage)
  const rows = Object.entries(objects).map(([kind, count]) => [printable(kind), String(count)])
  const others = unchecked.length > 0 ? ` It cannot check ${andList(unchecked)}.` : ''
  const verdict = exact
    ? ['The result is exact: the write-ahead log has every write since the cluster began.']
    : [
        'The result is not exact, or that cannot be proven:',
        ...reasons.map((reason) => `  ${reason}.`),
        ...doubts.slice(0, maxShownDoubts).map(({ key, doubt }) => `    ${printable(key)} ${doubt}`),
        ...(doubts.length > maxShownDoubts ? ['    -o json lists more.'] : []),
        'Kubelets stop the pods that it lacks. The controller-manager stays stopped until you start it.',
      ]
  return [
    `\nSalvaged objects:\n${renderTable(['kind', 'objects'], rows.sort())}`,
    ...(decoded === undefined
      ? []
      : [`A scratch apiserver has decoded ${counted(decoded, 'object')}.${others}`]),
    ...verdict,
    'The damaged data is kept. To go back, stop kubelet and etcd, and move its `member` directory back.\n',
  ].join('\n')
}
