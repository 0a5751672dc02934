import { kubernetes } from '../../../base/constants.ts'
import { error, type Problem, warning } from '../../../base/errors.ts'
import { compareVersions, minorOf } from '../../../spec/kubernetes-version.ts'

/** What Holdfast can do with each Kubernetes version on existing hosts. Pure. */

const { oldestAdopted, oldestConverted } = kubernetes
const newestTested = minorOf(kubernetes.defaultVersion)

export const isConvertible = (version: string): boolean => compareVersions(version, oldestConverted) >= 0

export const isUntested = (version: string): boolean => compareVersions(minorOf(version), newestTested) > 0

export const untestedMessage = (version: string): string =>
  `Kubernetes ${version} is newer than ${newestTested}, the newest version that this Holdfast release was tested with`

/** @param converts whether the command would change the masters, or start agents */
export function supportProblems(version: string, converts: boolean): Problem[] {
  if (compareVersions(version, oldestAdopted) < 0)
    return [
      error(
        'cluster',
        `it runs Kubernetes ${version}, and Holdfast needs ${oldestAdopted} or later`,
        'Upgrade it with `kubeadm upgrade` first. Until then, `inspect` and `backup restore` with an etcd snapshot work with only a kubeconfig.',
      ),
    ]
  if (isUntested(version))
    return [warning('cluster', untestedMessage(version), 'Check for a newer Holdfast release.')]
  if (isConvertible(version)) return []
  return [
    (converts ? error : warning)(
      'cluster',
      `Kubernetes ${version} is too old for \`host convert\`, \`update cluster\` and healing, which need ${oldestConverted}`,
      '`host diagnose`, `validate`, `backup create`, `etcd restore`, `recover`, `certs renew` and `upgrade cluster` work.',
    ),
  ]
}
