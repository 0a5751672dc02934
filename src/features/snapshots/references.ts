import { isObject } from '../../base/shape.ts'
import { valueAt } from '../../spec/value-at.ts'
import { type AnyObject, groupOf, type Item, isClaim, isPolicy, isToken, typeOf } from './objects.ts'

/** Finds the objects that an object refers to, by the fields that the Kubernetes API has for that. Pure. */

/**
 * `required`: a pod cannot start without it.
 * `expected`: Kubernetes tolerates its absence, but the application may not.
 * `possible`: it often does not exist, so it matters only if the snapshot has it.
 */
export type Strength = 'required' | 'expected' | 'possible'

export interface Reference {
  kind: string
  /** Undefined if the field does not say. */
  group: string | undefined
  name: string
  /** Undefined for the namespace of the object that has the field. */
  namespace: string | undefined
  /** The entries that it reads from a ConfigMap or Secret. */
  keys: string[]
  strength: Strength
  /** Whether the field is in a pod or a pod template. */
  isInPod: boolean
}

type Fields = Record<string, unknown>

/**
 * How the path of a field ends, without array indexes, and the `Kind.group` that its value names. A field means the
 * same wherever its type is embedded, so this covers every kind that holds a pod or PVC template.
 */
const namingFields: readonly [ending: string, target: string, strength: Strength][] = [
  ['serviceAccountName', 'ServiceAccount', 'required'],
  ['priorityClassName', 'PriorityClass.scheduling.k8s.io', 'required'],
  ['runtimeClassName', 'RuntimeClass.node.k8s.io', 'required'],
  ['schedulingGroup.podGroupName', 'PodGroup.scheduling.k8s.io', 'required'],
  // The kubelet only logs a missing pull Secret.
  ['imagePullSecrets.name', 'Secret', 'expected'],
  ['configMap.name', 'ConfigMap', 'required'],
  ['configMapRef.name', 'ConfigMap', 'required'],
  ['configMapKeyRef.name', 'ConfigMap', 'required'],
  ['secret.name', 'Secret', 'required'],
  ['secret.secretName', 'Secret', 'required'],
  ['secretRef.name', 'Secret', 'required'],
  ['secretKeyRef.name', 'Secret', 'required'],
  ['azureFile.secretName', 'Secret', 'required'],
  ['controllerPublishSecretRef.name', 'Secret', 'required'],
  ['nodeStageSecretRef.name', 'Secret', 'required'],
  ['nodePublishSecretRef.name', 'Secret', 'required'],
  ['clusterTrustBundle.name', 'ClusterTrustBundle.certificates.k8s.io', 'required'],
  ['persistentVolumeClaim.claimName', 'PersistentVolumeClaim', 'required'],
  ['spec.volumeName', 'PersistentVolume', 'required'],
  ['storageClassName', 'StorageClass.storage.k8s.io', 'required'],
  ['volumeAttributesClassName', 'VolumeAttributesClass.storage.k8s.io', 'expected'],
  // Only inline volumes need a CSIDriver object.
  ['volumes.csi.driver', 'CSIDriver.storage.k8s.io', 'required'],
  ['spec.csi.driver', 'CSIDriver.storage.k8s.io', 'possible'],
  ['volumeAttributes.secretProviderClass', 'SecretProviderClass.secrets-store.csi.x-k8s.io', 'required'],
  ['resourceClaimName', 'ResourceClaim.resource.k8s.io', 'required'],
  ['resourceClaimTemplateName', 'ResourceClaimTemplate.resource.k8s.io', 'required'],
  ['deviceClassName', 'DeviceClass.resource.k8s.io', 'required'],
  ['ingressClassName', 'IngressClass.networking.k8s.io', 'expected'],
  ['gatewayClassName', 'GatewayClass.gateway.networking.k8s.io', 'expected'],
  ['tls.secretName', 'Secret', 'expected'],
  ['backend.service.name', 'Service', 'expected'],
  ['defaultBackend.service.name', 'Service', 'expected'],
  ['clientConfig.service.name', 'Service', 'expected'],
  ['spec.service.name', 'Service', 'expected'],
  ['spec.serviceName', 'Service', 'possible'],
]
const byLastKey = Map.groupBy(namingFields, ([ending]) => ending.split('.').at(-1))

/** The built-in fields that hold both a kind and a name. In a custom resource, any `…Ref` may. */
const typedField =
  /\.(roleRef|scaleTargetRef|dataSource(Ref)?|(backend|defaultBackend)\.resource|spec\.parameters)$/
/** These hold data, state or a schema. */
const opaqueKeys = ['metadata', 'status', 'data', 'binaryData', 'openAPIV3Schema']
/** A volume that exists no longer depends on what it was made from. */
const provisioningKeys = ['storageClassName', 'dataSource', 'dataSourceRef']
const accountOfToken = 'kubernetes.io/service-account.name'
/** This leaves out the placeholders of templates, such as `{{name}}` and `${pvc.name}`. */
const nameForm = /^[^\s/%{}$*]+$/

const textOf = (value: unknown): string | undefined =>
  typeof value === 'string' && nameForm.test(value) ? value : undefined

/** The patches and overrides in custom resources have containers too, but no image. */
const isPodSpec = ({ containers }: Fields): boolean =>
  Array.isArray(containers) && containers.some((one) => typeof valueAt(one, ['image']) === 'string')

/** Yields each nested object with its path. */
function* partsOf(value: unknown, path = '', isInPod = false): Generator<[Fields, string, boolean]> {
  if (Array.isArray(value)) for (const one of value) yield* partsOf(one, path, isInPod)
  if (!isObject(value) || value['optional'] === true) return
  const isInside = isInPod || isPodSpec(value)
  yield [value, path, isInside]
  for (const [key, inner] of Object.entries(value))
    if (typeof inner === 'object' && !opaqueKeys.includes(key))
      yield* partsOf(inner, `${path}.${key}`, isInside)
}

export const holdsPod = (object: AnyObject): boolean => [...partsOf(object)].some(([, , isInPod]) => isInPod)

export function referencesOf({ object, resource }: Item): Reference[] {
  if (isPolicy(object)) return []
  const isProvisioned =
    typeOf(object) === 'persistentvolume' || (isClaim(object) && object.spec?.['volumeName'])
  const found: Reference[] = []
  for (const [fields, path, isInPod] of partsOf(object)) {
    const add = (
      target: Pick<Reference, 'kind' | 'group'>,
      value: unknown,
      strength: Strength,
      where = fields,
    ) => {
      const name = textOf(value)
      const given = where['namespace'] || where['secretNamespace']
      if (!name || (given && !textOf(given))) return
      const items = Array.isArray(fields['items']) ? fields['items'] : [fields]
      found.push({
        ...target,
        name,
        namespace: textOf(given),
        keys: items.flatMap((one) => textOf(valueAt(one, ['key'])) ?? []),
        // Outside a pod template, only its operator knows what a custom resource's field means.
        strength: resource.isCustom && !isInPod ? 'possible' : strength,
        isInPod,
      })
    }
    const counts = (key: string): boolean => !(isProvisioned && provisioningKeys.includes(key))
    const { kind, apiGroup, group, apiVersion } = fields
    const isTyped = resource.isCustom ? /Refs?$/.test(path) : typedField.test(path)
    if (isTyped && typeof kind === 'string') {
      const given = apiGroup ?? group ?? (typeof apiVersion === 'string' ? groupOf(apiVersion) : undefined)
      const key = path.replace(/.*\./, '')
      const strength = provisioningKeys.includes(key) ? 'required' : 'expected'
      if (counts(key))
        add({ kind, group: typeof given === 'string' ? given : undefined }, fields['name'], strength)
      continue
    }
    for (const key of Object.keys(fields).filter(counts)) {
      for (const [ending, target, strength] of byLastKey.get(key) ?? [])
        if (`${path}.${key}`.endsWith(`.${ending}`)) add(targetOf(target), fields[key], strength)
      // A StorageClass names its provisioner's Secrets in pairs of parameters.
      if (/^csi\.storage\.k8s\.io\/.*secret-name$/.test(key))
        add(targetOf('Secret'), fields[key], 'expected', { namespace: fields[`${key}space`] })
    }
    if (isPodSpec(fields) && !fields['serviceAccountName'])
      add(targetOf('ServiceAccount'), fields['serviceAccount'] ?? 'default', 'required', {})
    // Kubernetes deletes a token whose account does not exist.
    if (path === '' && isToken(object))
      add(targetOf('ServiceAccount'), object.metadata.annotations?.[accountOfToken], 'required')
  }
  return found
}

function targetOf(target: string): Pick<Reference, 'kind' | 'group'> {
  const [kind = '', ...group] = target.split('.')
  return { kind, group: group.join('.') }
}

export const isBinding = (object: AnyObject): boolean =>
  /^(cluster)?rolebinding\.rbac\.authorization\.k8s\.io$/.test(typeOf(object))

/** Whether a binding grants its role to this ServiceAccount, or without a name, to any in the namespace. */
export const grantsTo = (binding: AnyObject, namespace: string, account?: string): boolean =>
  isBinding(binding) &&
  (binding.subjects ?? []).some(({ kind, name = '', namespace: home = binding.metadata.namespace }) => {
    if (kind === 'Group') return name === `system:serviceaccounts:${namespace}`
    const user = kind === 'ServiceAccount' ? `system:serviceaccount:${home}:${name}` : name
    const prefix = `system:serviceaccount:${namespace}:`
    return account === undefined ? user.startsWith(prefix) : user === prefix + account
  })
