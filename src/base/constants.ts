/** Ports and timeouts that several parts share. Units are in the names. */
export const ports = {
  apiserver: 6443,
  kubelet: 10250,
  'kube-controller-manager': 10257,
  'kube-scheduler': 10259,
  /** Served by the agent on masters. */
  metrics: 10270,
  etcd: {
    main: { client: 2379, peer: 2380, metrics: 2381 },
    events: { client: 4002, peer: 2382, metrics: 2383 },
  },
} as const

/** For TLS 1.2. All our certificates have ECDSA keys, and TLS 1.3 has only strong ciphers. */
export const cipherSuites = [
  'TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256',
  'TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384',
] as const

/** The Go version that the modules in assets/modules require. */
export const minGoVersion = '1.26.4'

export const kubernetes = {
  defaultVersion: '1.37.3',
  /** Any patch of these can be downloaded. Oldest first. */
  minorVersions: ['1.35', '1.36', '1.37'],
  /** These have a module in assets/modules, so they can also be built from source. */
  supportedVersions: ['1.36.3', '1.37.3'],
  /** On existing hosts: the first version without dockershim, and with one kubelet-config ConfigMap. */
  oldestAdopted: '1.24',
  /** On existing hosts: the oldest that can get more masters, and agents. */
  oldestConverted: '1.29',
} as const

/** On each machine: one file per deliberately stopped component. */
export const stoppedFolder = '/var/lib/holdfast/stopped'

/** On a machine. An operator creates it and restarts the agent to renew every certificate now. */
export const renewMark = '/run/holdfast-renew'

/** Each kubelet renews the Lease that has its node's name. */
export const nodeLeasesPath = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases'

/** Labels the objects that Holdfast installs in a cluster. The value is their component. */
export const installedLabel = 'holdfast.dev/installed'

/** Where containerd finds the mirrors of each registry. */
export const registriesFolder = '/etc/containerd/certs.d'

/** The agent's event log, on the machine's own disk. */
export const eventsFile = '/var/lib/holdfast/events.json'

/** kubelet never garbage-collects an image with this containerd label. */
export const pinnedImage = 'io.cri-containerd.pinned=pinned'

/** keepalived for a fleet's virtual IP. */
export const fleetVipUnit = 'holdfast-front-door-address.service'

/** kubeadm's name for the sandbox image. The image must be in the machines' image store. */
export const sandboxImage = 'registry.k8s.io/pause:3.10.2'

/** Used by the demo application and by the smoke test on existing hosts. Also referenced in assets/guestbook.yaml. */
export const busyboxImage = 'holdfast.dev/busybox:1'

/** Spelled as in the command names. */
export const rotatedKeys = ['ca', 'service-account-key', 'secrets-key'] as const

export type RotatedKeys = (typeof rotatedKeys)[number]

/** On AWS, the links to a worker's raw disks begin with this. */
export const rawDiskLinks = '/dev/disk/holdfast/raw-'
