/** What a machine of any cloud is made from. Getting it needs neither root nor Linux. */
export interface PortableAssets {
  /** kubelet, kubeadm, kubectl, containerd, containerd-shim-runc-v2, ctr, runc, etcd, etcdctl, etcdutl. */
  binDir: string
  /** bridge, ptp, loopback, host-local, portmap. */
  cniDir: string
  /** One archive for each image, `NAME.tar`. */
  imagesDir: string
  /** Node 24's binary, for the agent. */
  nodeBinary: string
}

/** What a machine on AWS or an existing host is made from. */
export interface RemoteAssets extends PortableAssets {
  /** nft, its libraries and their loader: the name of each in one folder, and its file. */
  nftFiles: readonly (readonly [name: string, source: string])[]
}

/** What a machine of the local cloud is made from. */
export interface MachineAssets extends PortableAssets {
  /** Read-only root of every machine (Debian with systemd). */
  machineRoot: string
  /** /var/lib/containerd with every image imported: hard-linked for each machine, its .db files copied. */
  containerdTemplate: string
  /** The agent's bundle, one file. */
  agentBundle: string
  agentSha256: string
}
