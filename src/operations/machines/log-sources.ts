/** systemd units on a machine, by the names that users type. */
export const units: Record<string, string> = {
  agent: 'holdfast-agent',
  workloads: 'holdfast-workloads',
  kubelet: 'kubelet',
  containerd: 'containerd',
}

/** Static pods and other pods that every cluster has. */
export const pods = [
  'etcd-main',
  'etcd-events',
  'kube-apiserver',
  'kube-controller-manager',
  'kube-scheduler',
  'kube-proxy',
  'coredns',
]

export const components = [...Object.keys(units), 'system', ...pods]
