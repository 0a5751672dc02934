import type { Component, HostFile, Setting } from './settings.ts'

/**
 * What a diagnosis is based on. Users attach it to bug reports, so it holds no secret. Times are ISO 8601 in UTC, and
 * compare as strings. A field is undefined if it could not be read.
 */
export interface Facts {
  /** The clock of the computer that asked. */
  now: string
  hosts: ExaminedHost[]
  /** Masters that could not be examined. */
  absent: { name: string; address: string; reason: string }[]
  /** Its name in Holdfast, if it has one. */
  cluster?: string | undefined
  /** The command that adopts it otherwise. */
  adoption?: string | undefined
}

export interface ExaminedHost {
  /** Its node name, or else its host name. */
  name: string
  hostname: string
  /** `none` has no node configuration, as after `kubeadm reset`. A spare counts as a worker. */
  role: 'master' | 'worker' | 'none'
  hasKubeadm: boolean
  kubeadmVersion?: string | undefined
  /** Another Kubernetes distribution, such as k3s. */
  distribution?: string | undefined
  /** A local or AWS machine, whose agent writes its files. */
  isMachine: boolean
  /** Components that an operator stopped with Holdfast. */
  stopped: string[]
  clock: string
  /** How far its clock is ahead of `Facts.now`. */
  clockSkewSeconds: number
  hasTimeService?: boolean | undefined
  uptimeSeconds: number
  cgroupVersion: 1 | 2
  addresses: string[]
  /** The names in the manifests' URLs that certainly do not resolve. */
  unresolved?: string[] | undefined
  downDevices?: { device: string; addresses: string[] }[] | undefined
  /** The interface with the default route. */
  device?: string | undefined
  listeners: Listener[]
  /** Installed firewalls and load balancers. */
  otherUnits: Unit[]
  enforcesSelinux: boolean
  swap: { active: string[]; inFstab: { line: number; source: string }[]; units: string[] }
  /** The file systems that etcd, kubelet and the runtime write to. */
  disks: Disk[]
  runtime: Runtime
  kubelet: Kubelet
  pods: Pod[]
  /** Everything that the next start of each link would read. */
  settings: Setting[]
  /** The files that those settings or an error name, and the copies of any that is unusable. */
  paths: HostFile[]
  /** The units that the kubelet and the runtime require. */
  neededUnits: Unit[]
  /** Only if something fails. */
  history?: History | undefined
  /** Only for the ports of etcd and the apiserver. */
  blocks: Block[]
  /** Control plane manifests outside kubelet's directory, newest first. */
  copies: ManifestCopy[]
  /** Identifies the cluster's CA by its key. */
  authority?: string | undefined
  certificates: Certificate[]
  /** Which of kubeadm's files exist in /etc/kubernetes, such as `pki/ca.key`. */
  files: string[]
  etcd?: Etcd | undefined
  /** The apiserver's flags that kubeadm needs to write a file again. */
  apiserver?: Apiserver | undefined
  endpoint?: Endpoint | undefined
}

export interface Apiserver {
  advertiseAddress?: string | undefined
  serviceCidr?: string | undefined
  etcdServers: string[]
  /** Why the host cannot connect to the first of those. */
  etcdError?: string | undefined
}

/** What etcd's database and the host's logs say about the time before the outage. Ages count back from the host's clock. */
export interface History {
  /** When the API last wrote a lease. */
  lastServedSeconds?: number | undefined
  /** When this host's apiserver last became ready. No start has been seen to work with a file that changed later. */
  lastStartSeconds?: number | undefined
  /** The manifests that were last ready. `lines` is left out if it would be incomplete, or hold a secret. */
  served: { component: Component; image: string; lines?: string[] | undefined }[]
  /** The kubelet-config ConfigMap. */
  kubeletConfig?: string[] | undefined
  /** From the kubeadm-config ConfigMap. */
  cluster?: { endpoint?: string | undefined; names: string[]; dnsDomain?: string | undefined } | undefined
  /** The provider and key of encrypted values, such as `aescbc:key1`. Free pages may still have a former one. */
  encryptionKeys: string[]
  packages: { change: string; ageSeconds: number }[]
  /** Other directories with an etcd member's data. */
  dataFolders: { path: string; ageSeconds: number }[]
}

/** A rule or a policy of the host's firewall that stops or rewrites new connections to a port. */
export interface Block {
  port: number
  /** It stops the host's own connections. Otherwise it stops those of all other machines. */
  isLocal: boolean
  /** Otherwise it has a condition that Holdfast cannot evaluate, or it rewrites addresses. */
  isCertain: boolean
  rule: string
  /** The command that lets those connections pass that chain. */
  opening: string[]
}

export interface Listener {
  address: string
  port: number
  program: string
  pid: number
  /** It was stopped with a signal. */
  isFrozen: boolean
  unit?: string | undefined
  /** Its program is what that unit is for. Docker's unit, for example, also holds the proxies of all containers. */
  ownsUnit?: boolean | undefined
}

export interface Unit {
  name: string
  state: 'running' | 'starting' | 'crashing' | 'stopped' | 'missing'
  isMasked: boolean
  startsAtBoot: boolean
  /** Why systemd cannot load its files. */
  loadError?: string | undefined
  /** One of its files that is not text. systemd stops reading it there. */
  damagedFile?: string | undefined
  /** If its start is queued: the units that systemd is starting instead. */
  waitsFor?: string[] | undefined
  /** systemd's last warning about it, if it is stopped. */
  whyStopped?: string | undefined
  /** systemd has skipped its start, because a `Condition…` or `Assert…` is not met. */
  isSkipped?: boolean | undefined
}

export interface Log {
  /** Why it exited last. Empty if it has not, or has recovered. */
  crash: string
  /** Distinct recent errors, newest last. */
  errors: string[]
}

export interface Disk {
  mountPoint: string
  paths: string[]
  freeBytes: number
  /** Undefined if the file system has no such limit. */
  freeInodes?: number | undefined
  isReadOnly: boolean
  /** Only on a disk that is nearly full. */
  largest: { path: string; sizeBytes: number }[]
}

export interface Runtime extends Unit, Log {
  /** The one that kubelet uses. */
  socket: string
  /** The sockets of known runtimes that exist, and that one if it does. */
  sockets: string[]
  /** It has answered a request. */
  hasAnswered?: boolean | undefined
  /** The rest is known only for containerd, from the files that its next start would read. */
  configFile?: string | undefined
  /** What its own parser says about its configuration. */
  refusals: string[]
  disablesCri?: boolean | undefined
  cgroupDriver?: string | undefined
  /** Since 2.0, it tells kubelet which cgroup driver to use. */
  tellsDriver?: boolean | undefined
  sandboxImage?: string | undefined
  /** Why the running containerd has no CRI: the error of the first plugin that has failed. */
  criError?: string | undefined
  /** Only if a pod is not running: its images of the control plane. */
  images?: string[] | undefined
}

/** The fields after `isListening` come from the files that its next start would read. */
export interface Kubelet extends Unit, Log {
  isListening: boolean
  /** Empty if its health check passes. */
  unready?: string | undefined
  program?: string | undefined
  version?: string | undefined
  /** What it says about its flags and its configuration in a dry run. */
  refusals: string[]
  configFile?: string | undefined
  hasKubeconfigFlag: boolean
  failSwapOn?: boolean | undefined
  cgroupDriver?: string | undefined
  /** The name under which it would register. */
  nodeName?: string | undefined
}

/** A static pod. */
export interface Pod extends Log {
  name: string
  /** Undefined for others, such as kube-vip. */
  component?: Component | undefined
  file: string
  /** The time since its manifest changed. */
  ageSeconds: number
  /** Why kubelet cannot use the manifest. */
  manifestError?: string | undefined
  /** Other files in the directory that declare the same pod differently. */
  duplicates: string[]
  image: string
  /** The host's paths in its container. */
  mounts: { hostPath: string; mountPath: string }[]
  /** It listens on its port. Undefined if it has none. */
  isRunning?: boolean | undefined
  port?: number | undefined
  /** Empty if it has answered that it is ready. */
  unready?: string | undefined
  /** Why kubelet cannot start its container. */
  startError?: string | undefined
}

export interface ManifestCopy {
  name: string
  file: string
  image: string
  /** The time since its content changed. */
  ageSeconds: number
  /** Whether it has the settings that were last ready. Undefined if those are unknown. */
  hasServed?: boolean | undefined
}

export interface Certificate {
  file: string
  /** Its name in `kubeadm certs renew`, or `kubelet`, or `ca`. */
  name: string
  validFrom: string
  validTo: string
  /** The file of its CA. */
  authority: string
}

export interface Etcd {
  folder: string
  hasDatabase: boolean
  hasLog: boolean
  /** Its directory was created since the host booted. */
  isNew: boolean
  /** Its files lack a ConfigMap that every kubeadm cluster has. Only read if `unmounted` is set. */
  isEmpty?: boolean | undefined
  /** What the API says about a ConfigMap that every kubeadm cluster has, if it denies it. */
  emptySign?: string | undefined
  /** Where the data should be mounted, and is not. */
  unmounted?: string | undefined
  /** /etc/fstab or a unit says how to mount that. */
  isMountDeclared: boolean
  /** The mount that holds the data, if nothing would mount it at boot. */
  manualMount?: { mountPoint: string; source: string; type: string; isBind: boolean } | undefined
  /** Its own address in its manifest. */
  address: string
  clientUrls: string[]
  /** The voters, according to the running member. `error` says why this host cannot connect to one. */
  members?: { name: string; address: string; error?: string | undefined }[] | undefined
  /** Hosts that are or once were members. */
  peers: { name: string; address: string }[]
}

/** The server in admin.conf, or else in kubelet.conf. */
export interface Endpoint {
  kubeconfig: string
  host: string
  port: number
  /** kubelet.conf has the same port. */
  isPortShared: boolean
  /** What `host` resolves to. */
  addresses?: string[] | undefined
  /** Empty if it is ready, and undefined if it only accepts connections. */
  error?: string | undefined
  /** The API forbids admin.conf to read what the kubelet can read. */
  isRevoked?: boolean | undefined
}
