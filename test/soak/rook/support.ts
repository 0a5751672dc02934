import { mkdtemp, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { expect } from 'vitest'
import { ensureLoop, freeLoop } from '../../../src/clouds/local/machine/volume-loop.ts'
import { realFile } from '../../e2e/support/real-images.ts'
import type { TestHost } from '../../e2e/support/ssh-hosts.ts'

export const minutes = 60_000

export const rookImages = (): string => realFile('rook.tar')

/** Rook skips disks of less than 5 GiB. The files are sparse. */
const diskBytes = 6 * 2 ** 30

/** The hosts mask the unit that would create device nodes. */
const diskUnit = `[Service]
Type=oneshot
ExecStart=systemd-tmpfiles --create disk.conf

[Install]
WantedBy=multi-user.target
`

/** Loop devices as empty disks. All hosts share this kernel, so each gets a device node only for its own. */
export function loopDisks() {
  const files: string[] = []
  let folder: string | undefined
  return {
    /** @returns the device's name, such as `loop3` */
    async attach({ name, host }: TestHost): Promise<string> {
      folder ??= await mkdtemp(join(tmpdir(), 'hf-test-'))
      // For scripts/clean-leftovers.ts.
      await writeFile(join(folder, 'owner'), String(process.pid))
      const file = join(folder, `${name}.img`)
      files.push(file)
      await writeFile(file, '')
      await truncate(file, diskBytes)
      const { path, major, minor } = await ensureLoop(file)
      // The hosts run no udev, so this does its work at each boot. ceph-volume needs udev's record of the device.
      const entries = [`b ${path} 0660 root disk - ${major}:${minor}`, `f /run/udev/data/b${major}:${minor}`]
      await host.writeFile('/etc/tmpfiles.d/disk.conf', `${entries.join('\n')}\n`)
      await host.writeFile('/etc/systemd/system/disk.service', diskUnit)
      await host.run(['systemctl', 'enable', '--now', 'disk'])
      return basename(path)
    },
    /** Call it after the hosts have stopped. */
    async remove(): Promise<void> {
      for (const file of files) expect(await freeLoop(file, minutes), file).toBe(true)
      if (folder) await rm(folder, { recursive: true })
    },
  }
}

export const mainPool = 'objects'

/** Every host reports this computer's few CPUs as its own. */
const small = { requests: { cpu: '10m', memory: '50Mi' } }
const daemons = ['mgr', 'mon', 'osd', 'prepareosd', 'mgr-sidecar', 'crashcollector', 'exporter']

const cephSettings = {
  osd_pool_default_pg_autoscale_mode: 'off',
  osd_pool_default_pg_num: '8',
  // In percent of this computer's disk, which is often nearly full of other things.
  mon_data_avail_crit: '1',
}

const onMaster = {
  tolerations: [{ key: 'node-role.kubernetes.io/control-plane', operator: 'Exists' }],
  affinity: {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: {
        nodeSelectorTerms: [
          { matchExpressions: [{ key: 'node-role.kubernetes.io/control-plane', operator: 'Exists' }] },
        ],
      },
    },
  },
}

/**
 * The preset's three releases. No CSI driver runs, because the kernel may lack RBD and CephFS. The toolbox stays on the
 * master, where no fault reaches it.
 * @param disks each worker's device
 */
export const rookCharts = (disks: ReadonlyMap<string, string>) => [
  {
    name: 'rook-ceph',
    folder: realFile('rook/rook-ceph'),
    values: { allowLoopDevices: true, 'ceph-csi-operator': { controllerManager: { replicas: 0 } } },
  },
  { name: 'ceph-csi-drivers', folder: realFile('rook/ceph-csi-drivers') },
  {
    name: 'rook-ceph-cluster',
    folder: realFile('rook/rook-ceph-cluster'),
    values: {
      toolbox: { enabled: true, ...onMaster },
      cephClusterSpec: {
        storage: { nodes: [...disks].map(([name, device]) => ({ name, devices: [{ name: device }] })) },
        resources: Object.fromEntries(daemons.map((name) => [name, small])),
        dashboard: { enabled: false },
        logCollector: { enabled: false },
        cephConfig: { global: cephSettings },
      },
      cephBlockPools: [
        {
          name: mainPool,
          spec: { failureDomain: 'host', replicated: { size: 3 } },
          storageClass: { enabled: false },
        },
        // As in the chart's default object store.
        {
          name: 'coded',
          spec: { failureDomain: 'host', erasureCoded: { dataChunks: 2, codingChunks: 1 } },
          storageClass: { enabled: false },
        },
      ],
      cephFileSystems: [],
      cephObjectStores: [],
    },
  },
]
