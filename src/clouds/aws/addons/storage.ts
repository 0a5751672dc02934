import type { Addon } from '../../../agent/addons/addon.ts'
import { clusterId, ownerOf } from '../spec/tags.ts'
import { account, type Container, onEveryMachine, onEveryMaster } from './objects.ts'

const provisioner = 'ebs.csi.aws.com'
const driver = 'registry.k8s.io/provider-aws/aws-ebs-csi-driver:v1.63.1'
const kubelet = '/var/lib/kubelet'
/** In both pods, the driver shares its socket with the sidecars through this directory. */
const socketFolder = '/csi'
const socket = `${socketFolder}/csi.sock`
const sockets = { name: 'sockets', mountPath: socketFolder }
const controller = 'ebs-csi-controller'
const read = 'get list watch'

const plugin = (mode: 'controller' | 'node', args: readonly string[]): Container => ({
  name: 'ebs-plugin',
  image: driver,
  args: [mode, `--endpoint=unix://${socket}`, '--metadata-sources=imds', ...args],
  volumeMounts: [sockets],
})

/** A Kubernetes sidecar that works with any CSI driver. */
const sidecar = (name: string, version: string, args: readonly string[]): Container => ({
  name,
  image: `registry.k8s.io/sig-storage/${name}:v${version}`,
  args: [`--csi-address=${socket}`, ...args],
  volumeMounts: [sockets],
})

/**
 * The EBS CSI driver and a default StorageClass for encrypted EBS volumes. Object names are the same as
 * upstream, so that upstream's manifests can replace these (kubernetes-sigs/aws-ebs-csi-driver, deploy/kubernetes).
 */
export const storage: Addon = {
  name: 'storage',
  isOn: ({ spec }) => spec.addons.storage,
  runsPods: true,
  manifests: (cluster) => [
    {
      apiVersion: 'storage.k8s.io/v1',
      kind: 'CSIDriver',
      metadata: { name: provisioner },
      spec: { attachRequired: true, podInfoOnMount: false, fsGroupPolicy: 'File' },
    },
    ...account(controller, [
      ['', 'persistentvolumes', `${read} create patch delete`],
      ['', 'persistentvolumeclaims', `${read} update`],
      ['', 'persistentvolumeclaims/status', 'patch'],
      ['', 'events', 'list watch create update patch'],
      ['', 'nodes pods', read],
      // The provisioner sets a finalizer on a claim's source, and lists snapshots wherever their CRDs exist.
      ['snapshot.storage.k8s.io', 'volumesnapshots', `${read} update`],
      ['snapshot.storage.k8s.io', 'volumesnapshotcontents', 'get'],
      ['storage.k8s.io', 'storageclasses csinodes volumeattributesclasses', read],
      ['storage.k8s.io', 'volumeattachments', `${read} patch`],
      ['storage.k8s.io', 'volumeattachments/status', 'patch'],
    ]),
    onEveryMaster(controller, {
      containers: [
        // These tags let `delete cluster` find the volumes, and allow the masters' role to modify them.
        plugin('controller', [`--k8s-tag-cluster-id=${clusterId(ownerOf(cluster))}`, '--batching']),
        sidecar('csi-provisioner', '6.4.1', [
          '--leader-election',
          '--extra-create-metadata',
          '--default-fstype=ext4',
          '--timeout=60s',
        ]),
        sidecar('csi-attacher', '4.13.1', ['--leader-election', '--timeout=6m']),
        sidecar('csi-resizer', '2.3.1', [
          '--leader-election',
          '--timeout=60s',
          '--handle-volume-inuse-error=false',
        ]),
      ],
      volumes: [{ name: sockets.name, emptyDir: {} }],
    }),
    node,
    {
      apiVersion: 'storage.k8s.io/v1',
      kind: 'StorageClass',
      metadata: {
        name: 'standard',
        annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' },
      },
      provisioner,
      parameters: { type: 'gp3', encrypted: 'true' },
      reclaimPolicy: 'Delete',
      allowVolumeExpansion: true,
      // A disk can only be attached in its own zone, so it is created where the pod is scheduled.
      volumeBindingMode: 'WaitForFirstConsumer',
    },
  ],
}

const folder = (name: string, path: string, type = 'Directory') => ({ name, hostPath: { path, type } })
const ownFolder = `${kubelet}/plugins/${provisioner}`

/** The node plugin mounts volumes. It needs no RBAC permissions. */
const node = onEveryMachine('ebs-csi-node', {
  automountServiceAccountToken: false,
  containers: [
    {
      // A master has a root disk and two for etcd.
      ...plugin('node', ['--reserved-volume-attachments=3']),
      securityContext: { privileged: true, readOnlyRootFilesystem: true },
      volumeMounts: [
        sockets,
        { name: 'kubelet', mountPath: kubelet, mountPropagation: 'Bidirectional' },
        { name: 'devices', mountPath: '/dev' },
      ],
    },
    {
      ...sidecar('csi-node-driver-registrar', '2.18.1', [
        `--kubelet-registration-path=${ownFolder}/csi.sock`,
      ]),
      volumeMounts: [sockets, { name: 'registration', mountPath: '/registration' }],
    },
  ],
  volumes: [
    folder(sockets.name, ownFolder, 'DirectoryOrCreate'),
    folder('registration', `${kubelet}/plugins_registry`, 'DirectoryOrCreate'),
    folder('kubelet', kubelet),
    folder('devices', '/dev'),
  ],
})
