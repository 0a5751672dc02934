import type { IDeployment } from 'kubernetes-models/apps/v1/Deployment'
import type { ILease } from 'kubernetes-models/coordination.k8s.io/v1/Lease'
import type { INode } from 'kubernetes-models/v1/Node'
import type { IPod } from 'kubernetes-models/v1/Pod'

/** Kubernetes' own types. Only types are imported, so they cost no memory. */

/** The items of a list have neither `apiVersion` nor `kind`. */
type Item<T> = Omit<T, 'apiVersion' | 'kind'> & { apiVersion?: string; kind?: string }

export type Deployment = Item<IDeployment>
export type Lease = Item<ILease>
export type Node = Item<INode>
export type Pod = Item<IPod>
