import { error, type Problem, warning } from '../../../base/errors.ts'
import { isObject } from '../../../base/shape.ts'
import type { KubeApi } from '../../../kube/api/api.ts'
import type { Deployment } from '../../../kube/api/objects.ts'
import { configMapPath } from '../observe/observe.ts'

/** The workloads that `kubeadm upgrade` replaces, by phase name. */
const paths = {
  'kube-proxy': '/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy',
  coredns: '/apis/apps/v1/namespaces/kube-system/deployments/coredns',
} as const

type Workload = Pick<Deployment, 'metadata'>

/** Undefined for one that the cluster does not have. */
export type KubeadmAddons = Record<keyof typeof paths, Workload | undefined>

export const readAddons = async (api: KubeApi): Promise<KubeadmAddons> => ({
  'kube-proxy': await api.tryGet<Workload>(paths['kube-proxy']),
  coredns: await api.tryGet<Workload>(paths.coredns),
})

/**
 * The phases that would reinstall what an administrator has removed, such as kube-proxy on a Cilium cluster. Pure.
 * @param kept add-ons that Holdfast upgrades itself
 */
export const phasesToSkip = (addons: KubeadmAddons, kept: readonly string[] = []): string[] =>
  Object.entries(addons).flatMap(([name, workload]) =>
    workload && !kept.includes(name) ? [] : `addon/${name}`,
  )

/** A kubeadm that cannot skip phases installs each add-on that still has its ConfigMap. */
export async function reinstallProblems(api: KubeApi): Promise<Problem[]> {
  const problems: Problem[] = []
  for (const [name, workload] of Object.entries(await readAddons(api)))
    if (!workload && (await api.tryGet(configMapPath(name))))
      problems.push(
        error(
          `kubeadm-config`,
          `kubeadm would reinstall ${name}, because its ConfigMap still exists`,
          `Save that ConfigMap, and run \`kubectl -n kube-system delete configmap ${name}\`.`,
        ),
      )
  return problems
}

/** The field paths in a managedFields set, down to container fields. */
function fieldsIn(set: unknown, path: readonly string[] = []): string[] {
  const below = Object.entries(isObject(set) ? set : {}).filter(([key]) => key !== '.')
  if (below.length === 0 || path.length === 6)
    return [
      path
        .filter((key) => key.startsWith('f:'))
        .map((key) => key.slice(2))
        .join('.'),
    ]
  return below.flatMap(([key, inner]) => fieldsIn(inner, [...path, key]))
}

/** kubeadm preserves the replica count, and the restart annotation does not matter. */
const isKept = (field: string): boolean =>
  /^spec\.replicas$|\.annotations(\.kubectl\.kubernetes\.io\/restartedAt)?$/.test(field)

/**
 * Warns of fields in these workloads that someone other than kubeadm has set. Pure.
 * @param kept add-ons that Holdfast upgrades itself, with their edits
 */
export function addonDriftProblems(addons: KubeadmAddons, kept: readonly string[] = []): Problem[] {
  return Object.entries(addons).flatMap(([name, workload]) => {
    const owners = kept.includes(name) ? ['kubeadm', 'holdfast'] : ['kubeadm']
    const fields = (workload?.metadata?.managedFields ?? [])
      .filter(({ manager = '' }) => !owners.includes(manager))
      .flatMap(({ fieldsV1 }) => fieldsIn(fieldsV1))
      .filter((field) => field.startsWith('spec.') && !isKept(field))
    if (kept.includes(name))
      return fields.includes('spec.template.spec.containers.image')
        ? warning(name, `${name} keeps the image that you have set`, 'Update the image manually afterwards.')
        : []
    if (fields.length === 0) return []
    return warning(
      name,
      `the upgrade replaces ${name} in kube-system with kubeadm's version, which discards your changes to ${[...new Set(fields)].join(', ')}`,
      'Save them now, and reapply them afterwards.',
    )
  })
}
