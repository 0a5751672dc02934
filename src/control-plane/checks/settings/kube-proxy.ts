import { isTakenOver } from '../../../agent/installed/decide.ts'
import { configurationIn } from '../../../agent/installed/embedded.ts'
import { type Found, settingsAnnotation } from '../../../agent/installed/manifest.ts'
import { type ConfigMap, type DaemonSet, isReady, type Pod } from '../../../kube/api/objects.ts'
import { fieldDifferences } from '../../../kube/settings/compare.ts'
import { counted } from '../../../spec/nearest.ts'
import { digestOf } from '../../../spec/settings/of-group.ts'
import { kubeProxySubject, type SettingsFinding } from './finding.ts'

/** Whether kube-proxy has its declared fields. Pure. */

type Fields = Record<string, unknown>

export const ofKubeProxy = (
  state: SettingsFinding['state'],
  text: string,
  more: Pick<SettingsFinding, 'remedy' | 'isFinal'> = {},
): SettingsFinding[] => [{ subject: kubeProxySubject, state, text, ...more }]

/** How the ConfigMap differs from the declared fields, if it does. */
export function configDifference(fields: Fields, data: ConfigMap['data']): string | undefined {
  const found = configurationIn(data?.['config.conf'])
  if (!found) return 'its ConfigMap has no valid config.conf'
  const differences = fieldDifferences(fields, found)
  return differences.length > 0 ? `in its ConfigMap, ${differences.join(', ')}` : undefined
}

/** A DaemonSet that someone has pointed elsewhere never gets the settings. */
export function mountFindings({ spec }: DaemonSet): SettingsFinding[] {
  const { volumes = [] } = spec?.template.spec ?? {}
  const sources = volumes.flatMap((volume) => [volume, ...(volume.projected?.sources ?? [])])
  if (sources.some(({ configMap }) => configMap?.name === 'kube-proxy')) return []
  return ofKubeProxy('differs', 'it was edited, and does not mount the ConfigMap kube-proxy', {
    remedy: 'Mount it again, or remove the settings from the cluster spec',
    isFinal: true,
  })
}

export interface ProxyObjects {
  configMap: ConfigMap | undefined
  daemonSet: DaemonSet | undefined
  pods: readonly Pod[]
}

/** A new pod that stays unready for this long blocks the rollout. */
const stalledAfterMs = 2 * 60_000

/** For a kube-proxy that agents maintain. It reads its configuration only at startup, so its pods count too. */
export function installedProxyFindings(
  fields: Fields,
  { configMap, daemonSet, pods }: ProxyObjects,
  nowMs: number,
): SettingsFinding[] {
  if (!configMap || !daemonSet) return ofKubeProxy('starting', 'it is not installed yet')
  const blocked = (object: ConfigMap | DaemonSet, kind: string, text: string): SettingsFinding[] =>
    isTakenOver(object as Found)
      ? ofKubeProxy('differs', `${text}. You own that ${kind}, so the settings were not applied`, {
          remedy: `Delete the ${kind} to return it to Holdfast, or remove the settings from the cluster spec`,
          isFinal: true,
        })
      : ofKubeProxy('differs', `${text}, so the settings were not applied`, {
          remedy:
            '`holdfast get machines` shows whether the API rejects the change. Masters on an earlier release skip edited objects; replace them with `holdfast rolling-update cluster --yes`',
        })
  const difference = configDifference(fields, configMap.data)
  if (difference) return blocked(configMap, 'ConfigMap', difference)
  const unmounted = mountFindings(daemonSet)
  if (unmounted.length > 0) return unmounted
  const isCurrent = ({ metadata }: Pick<Pod, 'metadata'> = {}): boolean =>
    metadata?.annotations?.[settingsAnnotation] === digestOf(fields)
  if (isCurrent(daemonSet.spec?.template)) return rolloutFindings(daemonSet, pods, isCurrent, nowMs)
  return isTakenOver(daemonSet as Found)
    ? ofKubeProxy('unknown', 'you own it, so restart its pods yourself after a change of its settings')
    : blocked(daemonSet, 'DaemonSet', `its pod template lacks the current ${settingsAnnotation} annotation`)
}

function rolloutFindings(
  { spec }: DaemonSet,
  pods: readonly Pod[],
  isCurrent: (pod: Pod) => boolean,
  nowMs: number,
): SettingsFinding[] {
  const [current, old] = [pods.filter(isCurrent), pods.filter((pod) => !isCurrent(pod))]
  const ready = current.filter(isReady)
  if (old.length === 0 && ready.length > 0) return []
  if (old.length > 0 && spec?.updateStrategy?.type === 'OnDelete')
    return ofKubeProxy(
      'differs',
      `its update strategy is OnDelete, so the settings were not applied to ${counted(old.length, 'pod')}`,
      {
        remedy: 'Delete those pods, one at a time',
        isFinal: true,
      },
    )
  const stuck = current.find(
    (pod) =>
      !isReady(pod) &&
      ((ready.length === 0 && pod.status?.containerStatuses?.some(({ restartCount }) => restartCount > 0)) ||
        nowMs - Date.parse(pod.metadata?.creationTimestamp ?? '') > stalledAfterMs),
  )
  if (stuck)
    return ofKubeProxy(
      'differs',
      `its rollout has stopped, because its pod on ${stuck.spec?.nodeName} does not run with the settings`,
      {
        remedy: `Check that node and \`holdfast kubectl -n kube-system logs ${stuck.metadata?.name}\`, or revert the settings`,
      },
    )
  return ready.length === 0
    ? ofKubeProxy('starting', 'no pod is running with the settings yet')
    : ofKubeProxy(
        'rolling',
        `${ready.length} of ${pods.length} pods have the settings, and the others restart one at a time`,
      )
}
