/** The facts that decide how much of a machine its pods may use. */
export interface MachineKind {
  /** It shares the kernel, memory and disk of a host with other machines, as those of the local cloud do. */
  isContainer: boolean
  memoryBytes: number
}

const mib = 1024 ** 2
/** The system, kubelet, containerd and the agent need about this much with a few pods. */
const minReservedMib = 300
/** Each pod adds a shim and some of kubelet's memory, and larger machines run more pods. */
const reservedShare = 0.05
const maxReservedMib = 4096

/**
 * kubelet's flag that keeps pods from starving the machine's own services. It is a flag because machines differ in
 * size, and kubelet's configuration is the same for the whole cluster. Pure.
 */
export function reservedResources(memoryBytes: number): Record<string, string> {
  const memory = Math.min(maxReservedMib, minReservedMib + Math.round((reservedShare * memoryBytes) / mib))
  return { 'kube-reserved': `cpu=100m,memory=${memory}Mi` }
}

/** Settings for containers. All other machines get the defaults of Kubernetes. */
export const inContainers = {
  // The disk is the host's. It is often nearly full of other things, and deleting images or pods frees little.
  kubelet: {
    imageGCHighThresholdPercent: 100,
    evictionHard: { 'memory.available': '100Mi', 'nodefs.available': '2%', 'imagefs.available': '2%' },
  },
  // The limits of connection tracking belong to the host's kernel.
  kubeProxy: { conntrack: { maxPerCore: 0, min: 0 } },
} as const
