import { existsSync, openSync } from 'node:fs'
import { readdir, readFile, realpath, rm, stat, statfs, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { command } from '../../../agent/command.ts'
import { readMemory } from '../../../control-plane/kubeadm/agent/master/data-disk.ts'
import { shortfallMb } from '../../../control-plane/kubeadm/agent/master/etcd.ts'
import { keepData } from '../../../control-plane/kubeadm/agent/master/master.ts'
import { ownManifests } from '../../../control-plane/kubeadm/agent/master/static-pods.ts'
import { canBootstrapCluster } from '../../../control-plane/kubeadm/manifests/etcd-guard.ts'
import { dataFolderIn, walDirIn } from '../../../kube/kubeadm/static-pod.ts'
import { cannotInject, pidOf } from './processes.ts'
import { saveUndo, signal } from './undo.ts'

/** Less than the 64 MB that etcd preallocates for its next WAL file. */
const leftBytes = 2 ** 20
const cgroups = '/sys/fs/cgroup'

async function findEtcd(): Promise<{ pid: number; dir: string; dataDir: string }> {
  const pid = await pidOf('etcd')
  const flag = '--data-dir='
  const words = (await readFile(`/proc/${pid}/cmdline`, 'utf8')).split('\0')
  const dir = words.findLast((word) => word.startsWith(flag))?.slice(flag.length)
  if (dir === undefined) throw cannotInject('etcd has no --data-dir flag')
  return { pid, dir, dataDir: join(`/proc/${pid}/root`, dir) }
}

/**
 * Fills the disk of etcd `main` until this process exits: the file is unlinked, so there is nothing to undo. etcd is
 * killed too, because a running member may not need new space for hours.
 */
export async function fillDisk(isOnVolume: boolean): Promise<void> {
  const { pid, dir, dataDir } = await findEtcd()
  const { dev } = await stat(dataDir)
  for (const other of ['/', '/var/log', '/var/lib/kubelet', '/var/lib/containerd']) {
    if ((await stat(other).catch(() => undefined))?.dev === dev)
      throw cannotInject(`etcd shares its disk with ${other}, so filling it would evict pods`)
  }
  if (!isOnVolume) {
    // A btrfs or ZFS subvolume has its own device number, but shares its space.
    await wholeDiskOf(dataDir)
    const other = await neighbourOf(await realpath(dir))
    if (other) throw cannotInject(`etcd shares its disk with ${other}`)
  }
  const path = join(dataDir, 'holdfast-drill')
  const filler = openSync(path, 'w', 0o600)
  await rm(path)
  // etcd runs as root, and may use the reserved blocks too.
  const { bfree, bavail, bsize } = await statfs(dataDir)
  const allocate = (blocks: number) =>
    command('fallocate', [`--length=${blocks * bsize - leftBytes}`, `/proc/${process.pid}/fd/${filler}`])
  // A file system reserves a few of its free blocks, but fallocate takes all others before it fails.
  await allocate(bfree).catch(() => allocate(bavail))
  signal(pid, 'SIGKILL')
}

/** @returns a function that moves the etcd data on an existing host aside, where it is kept like a removed member's */
export async function prepareDataLoss(): Promise<() => Promise<void>> {
  const [pid, manifests] = [await pidOf('etcd'), ownManifests()]
  const folder = dataFolderIn(manifests)
  if (!(await readMemory())) throw cannotInject('healing is not active on it. Run `holdfast update cluster`')
  if (canBootstrapCluster(manifests.etcd ?? ''))
    throw cannotInject('its etcd would bootstrap an empty cluster. Run `holdfast update cluster`')
  if (walDirIn(manifests)) throw cannotInject('a member with --wal-dir does not rejoin automatically')
  const lackingMb = await shortfallMb(folder, 2 * (await stat(`${folder}/member/snap/db`)).size)
  if (lackingMb > 0) throw cannotInject(`${folder} needs ${lackingMb} MB more disk space for a new member`)
  return async () => {
    await keepData(folder)
    signal(pid, 'SIGKILL')
  }
}

/** Finds a path outside this directory that is on the same file system. */
export async function neighbourOf(folder: string): Promise<string | undefined> {
  const parent = dirname(folder)
  if (parent === folder || (await stat(parent)).dev !== (await stat(folder)).dev) return undefined
  const other = (await readdir(parent)).find((name) => ![basename(folder), 'lost+found'].includes(name))
  return other ? join(parent, other) : neighbourOf(parent)
}

/** Throttles the writes of etcd `main` through its cgroup. Other processes are not throttled. */
export async function slowDisk(writesPerSecond: number): Promise<void> {
  const { pid, dataDir } = await findEtcd()
  const device = await wholeDiskOf(dataDir)
  const groups = await readFile(`/proc/${pid}/cgroup`, 'utf8')
  const groupIn = (controller: string): string =>
    new RegExp(`^\\d+:${controller}:(.*)$`, 'm').exec(groups)?.[1] ?? 'none'
  const limit = [
    {
      path: join(cgroups, groupIn(''), 'io.max'),
      on: `${device} wiops=${writesPerSecond}`,
      off: `${device} wiops=max`,
    },
    {
      path: join(cgroups, 'blkio', groupIn('blkio'), 'blkio.throttle.write_iops_device'),
      on: `${device} ${writesPerSecond}`,
      off: `${device} 0`,
    },
  ].find(({ path }) => existsSync(path))
  if (!limit) throw cannotInject("etcd's cgroup has no block I/O controller")
  await saveUndo({ do: 'write-setting', path: limit.path, value: limit.off })
  await writeFile(limit.path, limit.on, { flag: 'r+' })
}

/** `MAJOR:MINOR`. The kernel throttles whole disks, not partitions. */
async function wholeDiskOf(path: string): Promise<string> {
  // The layout of dev_t, see makedev(3).
  const { dev } = await stat(path, { bigint: true })
  const number = `${(dev >> 8n) & 0xfffn}:${(dev & 0xffn) | ((dev >> 12n) & 0xffffff00n)}`
  const folder = await realpath(`/sys/dev/block/${number}`).catch(() => undefined)
  if (folder === undefined) throw cannotInject('the etcd data is not on a single block device')
  if (!existsSync(join(folder, 'partition'))) return number
  return (await readFile(join(dirname(folder), 'dev'), 'utf8')).trim()
}
