import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { copyFile, mkdir, readFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { installMissing } from '../../../src/assets/host-packages.ts'
import { listAssets } from '../../../src/assets/list.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import { checkout, installDebian13, offlinePackages, onHost, putFiles, user, userHome } from './debian-13.ts'
import { project } from './place.ts'
import { defined } from './wait.ts'

/** Debian 13 keeps its default kernel settings in a package of their own. */
export const kernelPackages = ['linux-image-amd64', 'linux-sysctl-defaults', 'udev'] as const
export const rootMount = '/dev/vda / ext4 noinit_itable 0 0\n'

const jobUnit = `[Unit]
After=multi-user.target
RequiresMountsFor=/share
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate

[Service]
User=${user}
PAMName=login
WorkingDirectory=${checkout}
ExecStart=/bin/sh -c 'bash -e /share/job.sh >/share/job.log 2>&1'

[Install]
WantedBy=multi-user.target
`

export const installQemu = (): Promise<unknown> =>
  installMissing({
    report: silent,
    wanted: [{ tool: 'qemu-system-x86_64', package: 'qemu-system-x86', reason: 'runs the virtual machine' }],
  })

/** Creates a disk in `dir`. `install` puts a system on it, whose kernel is then copied next to the disk. */
export async function buildDisk(dir: string, install: (root: string) => Promise<void>): Promise<void> {
  const [disk, root] = [join(dir, 'disk.img'), join(dir, 'root')]
  await mkdir(root, { recursive: true })
  await onHost('mkfs.ext4', '-q', disk, '24G')
  await onHost('mount', '-o', 'loop,noinit_itable', disk, root)
  try {
    await install(root)
    for (const name of ['vmlinuz', 'initrd.img'])
      await copyFile(defined(globSync(join(root, 'boot', `${name}-*`))[0], name), join(dir, name))
  } finally {
    await onHost('umount', root)
  }
}

/**
 * Boots the disk in `dir`, which stays as it was built. The CPU is emulated, so everything takes ten times as long, or
 * more. There is only one: with a thread for each of two, Node has crashed at its start under QEMU 7.2.
 */
export function startQemu(dir: string, options: readonly string[], kernelOptions = ''): ChildProcess {
  const words = [
    ...['-accel', 'tcg,thread=single,tb-size=1024', '-machine', 'q35', '-cpu', 'Nehalem', '-m', '4G'],
    ...['-display', 'none', '-vga', 'none', '-kernel', 'vmlinuz', '-initrd', 'initrd.img'],
    // With random addresses, QEMU translates a program again at every start, which takes three times as long.
    ...['-append', `root=/dev/vda rw console=ttyS0 mitigations=off norandmaps ${kernelOptions}`],
    ...['-drive', 'file=disk.img,format=raw,if=virtio,snapshot=on', '-device', 'virtio-rng-pci'],
  ]
  return spawn('setpriv', ['--pdeathsig', 'KILL', 'qemu-system-x86_64', ...words, ...options], {
    cwd: dir,
    stdio: ['ignore', 'inherit', 'inherit'],
  })
}

/**
 * Creates the disk of a virtual machine in `dir`: Debian 13 with its own kernel, cgroup v2 and AppArmor, this project,
 * and the assets of the default Kubernetes, which must be in `cache`.
 */
export const buildVirtualMachine = (dir: string, cache: string): Promise<void> =>
  buildDisk(dir, async (root) => {
    await installDebian13(root, cache, [...offlinePackages, ...kernelPackages, 'apparmor'])
    await putFiles(root, {
      '/etc/fstab': `${rootMount}share /share 9p trans=virtio,version=9p2000.L 0 0\n`,
      '/etc/systemd/system/job.service': jobUnit,
    })
    await onHost('systemctl', `--root=${root}`, 'enable', 'job.service')
    await onHost('cp', '--archive', '--no-target-directory', project, join(root, checkout))
    await copyAssets(cache, join(root, userHome, '.cache/holdfast'))
  })

/** Listing the copies records them as verified. The virtual machine would need minutes to read them. */
async function copyAssets(cache: string, target: string): Promise<void> {
  const kubernetesVersion = kubernetes.defaultVersion
  const paths = (await listAssets({ kubernetesVersion, cache })).flatMap(({ present, path }) =>
    present && path ? [relative(cache, path)] : [],
  )
  for (const path of paths) await mkdir(dirname(join(target, path)), { recursive: true })
  // One command, so that hard links between assets are kept.
  await onHost('env', `--chdir=${cache}`, 'cp', '--archive', '--parents', ...paths, target)
  await listAssets({ kubernetesVersion, cache: target })
}

/**
 * Boots it without a network, runs `job.sh` in a login session of a user with sudo, and switches it off. While it is
 * busy, its clock advances by a nanosecond per instruction, so no timeout in it depends on the speed of this computer.
 * @param files for /share
 * @returns a function that reads what the script wrote to /share. Its output is in `job.log`.
 */
export async function runInVirtualMachine(
  dir: string,
  files: { 'job.sh': string } & Record<string, string>,
  timeoutMs: number,
): Promise<(name: string) => Promise<string>> {
  await onHost('rm', '-rf', join(dir, 'share'))
  await onHost('install', '--directory', '--mode=777', join(dir, 'share'))
  await putFiles(join(dir, 'share'), files)
  const qemu = startQemu(dir, [
    ...['-icount', 'shift=0', '-rtc', 'clock=vm'],
    ...['-nic', 'none', '-serial', 'file:share/console.log', '-no-reboot'],
    ...['-virtfs', 'local,path=share,mount_tag=share,security_model=none'],
  ])
  const timer = setTimeout(() => qemu.kill(), timeoutMs)
  await once(qemu, 'exit')
  clearTimeout(timer)
  return (name) => readFile(join(dir, 'share', name), 'utf8').catch(() => '')
}
