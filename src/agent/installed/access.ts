import { type Manifest, systemNamespace } from './manifest.ts'

/** The group of join tokens. It differs from kubeadm's group, whose members Kubernetes may approve as any node. */
export const joinGroup = 'system:bootstrappers:holdfast'

const apiGroup = 'rbac.authorization.k8s.io'
const apiVersion = `${apiGroup}/v1`

interface Subject {
  apiGroup?: string
  kind: string
  name: string
  namespace?: string
}

const group = (name: string): Subject => ({ apiGroup, kind: 'Group', name })
const user = (name: string): Subject => ({ apiGroup, kind: 'User', name })
export const account = (name: string): Subject => ({
  kind: 'ServiceAccount',
  name,
  namespace: systemNamespace,
})

export const serviceAccount = (name: string): Manifest => ({
  apiVersion: 'v1',
  kind: 'ServiceAccount',
  metadata: { name, namespace: systemNamespace },
})

/** Binds an existing ClusterRole to subjects. */
export const bind = (name: string, role: string, ...subjects: Subject[]): Manifest => ({
  apiVersion,
  kind: 'ClusterRoleBinding',
  metadata: { name },
  roleRef: { apiGroup, kind: 'ClusterRole', name: role },
  subjects,
})

/** A ClusterRole with these rules, and its binding of the same name. */
export const allow = (name: string, subject: Subject, rules: readonly object[]): Manifest[] => [
  { apiVersion, kind: 'ClusterRole', metadata: { name }, rules },
  bind(name, name, subject),
]

/** A Role that may read one ConfigMap, and its binding of the same name. */
export function allowReading(
  name: string,
  configMap: string,
  subjects: readonly Subject[],
  namespace = systemNamespace,
): Manifest[] {
  const metadata = { name, namespace }
  const rule = { apiGroups: [''], resources: ['configmaps'], resourceNames: [configMap], verbs: ['get'] }
  return [
    { apiVersion, kind: 'Role', metadata, rules: [rule] },
    { apiVersion, kind: 'RoleBinding', metadata, roleRef: { apiGroup, kind: 'Role', name }, subjects },
  ]
}

export const nodes = group('system:nodes')
/** The group of tokens from `kubeadm token create`. Holdfast's workers are not in it. */
export const kubeadmTokens: Subject = group('system:bootstrappers:kubeadm:default-node-token')

/** The group of the CLI and of admin.conf, which the masters' agents use. */
export const adminGroup: Subject = group('kubeadm:cluster-admins')
/** As Kubernetes creates it, but only when an apiserver starts. */
export const clusterAdmin: Manifest = {
  apiVersion,
  kind: 'ClusterRole',
  metadata: { name: 'cluster-admin', labels: { 'kubernetes.io/bootstrapping': 'rbac-defaults' } },
  rules: [
    { apiGroups: ['*'], resources: ['*'], verbs: ['*'] },
    { nonResourceURLs: ['*'], verbs: ['*'] },
  ],
}
export const administrators: Manifest = bind('kubeadm:cluster-admins', 'cluster-admin', adminGroup)

/** The permissions that `kubeadm join` and the kubelet need with a join token. */
export const joining: readonly Manifest[] = allow('holdfast:join', group(joinGroup), [
  { apiGroups: [''], resources: ['nodes'], verbs: ['get'] },
  {
    apiGroups: [''],
    resources: ['configmaps'],
    resourceNames: ['kubeadm-config', 'kubelet-config', 'kube-proxy'],
    verbs: ['get'],
  },
  {
    apiGroups: ['certificates.k8s.io'],
    resources: ['certificatesigningrequests'],
    verbs: ['create', 'get', 'list', 'watch'],
  },
])

/** A kubelet may read only its own node; the agent on a worker needs the others' pod CIDRs. */
export const podNetworkRbac: readonly Manifest[] = allow('holdfast:pod-network', nodes, [
  { apiGroups: [''], resources: ['nodes'], verbs: ['get', 'list', 'watch'] },
])

/** The permissions that apiservers, kubelets and agents need. */
export const machineRbac: readonly Manifest[] = [
  // For logs and exec.
  bind('kubeadm:apiserver-kubelet-client', 'system:kubelet-api-admin', user('kube-apiserver-kubelet-client')),
  ...podNetworkRbac,
  bind(
    'kubeadm:node-autoapprove-certificate-rotation',
    'system:certificates.k8s.io:certificatesigningrequests:selfnodeclient',
    nodes,
  ),
  administrators,
]

/** Network policies select pods by label, so the agent on a worker needs the labels of all pods. */
export const networkPolicyRbac: readonly Manifest[] = allow('holdfast:network-policies', nodes, [
  { apiGroups: [''], resources: ['pods', 'namespaces'], verbs: ['list', 'watch'] },
  { apiGroups: ['networking.k8s.io'], resources: ['networkpolicies'], verbs: ['list', 'watch'] },
])

/**
 * The remaining RBAC objects of a kubeadm cluster, except `kubeadm:node-autoapprove-bootstrap`: with that binding,
 * anyone with a bootstrap token could join as any node, even as a master.
 */
export const kubeadmRbac: readonly Manifest[] = [
  ...allow('kubeadm:get-nodes', kubeadmTokens, [{ apiGroups: [''], resources: ['nodes'], verbs: ['get'] }]),
  bind('kubeadm:kubelet-bootstrap', 'system:node-bootstrapper', kubeadmTokens),
  ...allowReading('kubeadm:nodes-kubeadm-config', 'kubeadm-config', [kubeadmTokens, nodes]),
  ...allowReading('kubeadm:kubelet-config', 'kubelet-config', [nodes, kubeadmTokens]),
  ...allowReading(
    'kubeadm:bootstrap-signer-clusterinfo',
    'cluster-info',
    [user('system:anonymous')],
    'kube-public',
  ),
]
