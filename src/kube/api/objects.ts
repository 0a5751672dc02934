import type { IValidatingWebhookConfiguration } from 'kubernetes-models/admissionregistration.k8s.io/v1/ValidatingWebhookConfiguration'
import type { IDeployment } from 'kubernetes-models/apps/v1/Deployment'
import type { ILease } from 'kubernetes-models/coordination.k8s.io/v1/Lease'
import type { IEndpointSlice } from 'kubernetes-models/discovery.k8s.io/v1/EndpointSlice'
import type { IPodDisruptionBudget } from 'kubernetes-models/policy/v1/PodDisruptionBudget'
import type { IClusterRoleBinding } from 'kubernetes-models/rbac.authorization.k8s.io/v1/ClusterRoleBinding'
import type { IEvent } from 'kubernetes-models/v1/Event'
import type { INode } from 'kubernetes-models/v1/Node'
import type { IPersistentVolume } from 'kubernetes-models/v1/PersistentVolume'
import type { IPod } from 'kubernetes-models/v1/Pod'
import type { ISecret } from 'kubernetes-models/v1/Secret'
import type { IService } from 'kubernetes-models/v1/Service'

/** Kubernetes' own types. Only types are imported, so they cost no memory. */

/** The items of a list have neither `apiVersion` nor `kind`. */
type Item<T> = Omit<T, 'apiVersion' | 'kind'> & { apiVersion?: string; kind?: string }

export type Deployment = Item<IDeployment>
export type Lease = Item<ILease>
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
export type PodSpec = NonNullable<Pod['spec']>

/** Whether a Node or a Pod has the condition `Ready`. */
export const isReady = ({ status }: Node | Pod): boolean =>
  status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') ?? false
