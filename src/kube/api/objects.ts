import type { IValidatingWebhookConfiguration } from 'kubernetes-models/admissionregistration.k8s.io/v1/ValidatingWebhookConfiguration'
import type { IAPIService } from 'kubernetes-models/apiregistration.k8s.io/v1/APIService'
import type { IDaemonSet } from 'kubernetes-models/apps/v1/DaemonSet'
import type { IDeployment } from 'kubernetes-models/apps/v1/Deployment'
import type { ILease } from 'kubernetes-models/coordination.k8s.io/v1/Lease'
import type { IEndpointSlice } from 'kubernetes-models/discovery.k8s.io/v1/EndpointSlice'
import type { INetworkPolicy } from 'kubernetes-models/networking.k8s.io/v1/NetworkPolicy'
import type { IPodDisruptionBudget } from 'kubernetes-models/policy/v1/PodDisruptionBudget'
import type { IClusterRoleBinding } from 'kubernetes-models/rbac.authorization.k8s.io/v1/ClusterRoleBinding'
import type { IConfigMap } from 'kubernetes-models/v1/ConfigMap'
import type { IEvent } from 'kubernetes-models/v1/Event'
import type { INamespace } from 'kubernetes-models/v1/Namespace'
import type { INode } from 'kubernetes-models/v1/Node'
import type { IPersistentVolume } from 'kubernetes-models/v1/PersistentVolume'
import type { IPersistentVolumeClaim } from 'kubernetes-models/v1/PersistentVolumeClaim'
import type { IPod } from 'kubernetes-models/v1/Pod'
import type { ISecret } from 'kubernetes-models/v1/Secret'
import type { IService } from 'kubernetes-models/v1/Service'

/** Kubernetes' own types. Only types are imported, so they cost no memory. */

/** The items of a list have neither `apiVersion` nor `kind`. */
type Item<T> = Omit<T, 'apiVersion' | 'kind'> & { apiVersion?: string; kind?: string }

export type ApiService = Item<IAPIService>
export type ConfigMap = Item<IConfigMap>
export type DaemonSet = Item<IDaemonSet>
export type NetworkPolicy = Item<INetworkPolicy>
export type PersistentVolumeClaim = Item<IPersistentVolumeClaim>
export type Deployment = Item<IDeployment>
export type Lease = Item<ILease>
export type Namespace = Item<INamespace>
export type Node = Item<INode>
export type Pod = Item<IPod>
export type EndpointSlice = Item<IEndpointSlice>
export type KubeEvent = Item<IEvent>
export type PersistentVolume = Item<IPersistentVolume>
export type PodDisruptionBudget = Item<IPodDisruptionBudget>
export type Secret = Item<ISecret>
export type Service = Item<IService>
export type ClusterRoleBinding = Item<IClusterRoleBinding>
/** Mutating webhooks have the same fields, and one more. */
export type WebhookConfiguration = Item<IValidatingWebhookConfiguration>
export type Webhook = NonNullable<WebhookConfiguration['webhooks']>[number]
export type Taint = NonNullable<NonNullable<Node['spec']>['taints']>[number]
export type PodSpec = NonNullable<Pod['spec']>

export const condition = <Condition extends { type: string }>(
  object: { status?: { conditions?: Condition[] } } | undefined,
  type: string,
): Condition | undefined => object?.status?.conditions?.find((one) => one.type === type)

export const isTrue = (
  object: { status?: { conditions?: { type: string; status: string }[] } } | undefined,
  type: string,
): boolean => condition(object, type)?.status === 'True'

/** Whether a Node or a Pod has the condition `Ready`. */
export const isReady = (object: Node | Pod | undefined): boolean => isTrue(object, 'Ready')
