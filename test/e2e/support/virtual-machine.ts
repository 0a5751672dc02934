import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { copyFile, mkdir, readFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { listAssets } from '../../../src/assets/list.ts'
import { kubernetes } from '../../../src/base/constants.ts'
import { checkout, installDebian13, offlinePackages, onHost, putFiles, user, userHome } from './debian-13.ts'
import { project } from './place.ts'
import { defined } from './wait.ts'

/** Debian 13 keeps its default kernel settings in a package of their own. */
const packages = [...offlinePackages, 'apparmor', 'linux-image-amd64', 'linux-sysctl-defaults', 'udev']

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

/**
 * Creates the disk of a virtual machine in `dir`: Debian 13 with its own kernel, cgroup v2 and AppArmor, this project,
 * and the assets of the default Kubernetes, which must be in `cache`.
 */
export async function buildVirtualMachine(dir: string, cache: string): Promise<void> {
  const [disk, root] = [join(dir, 'disk.img'), join(dir, 'root')]
  await mkdir(root, { recursive: true })
  await onHost('mkfs.ext4', '-q', disk, '24G')
  await onHost('mount', '-o', 'loop,noinit_itable', disk, root)
  try {
    await installDebian13(root, cache, packages)
    await putFiles(root, {
      '/etc/fstab': '/dev/vda / ext4 noinit_itable 0 0\nshare /share 9p trans=virtio,version=9p2000.L 0 0\n',
      '/etc/systemd/system/job.service': jobUnit,
    })
    await onHost('systemctl', `--root=${root}`, 'enable', 'job.service')
    await onHost('cp', '--archive', '--no-target-directory', project, join(root, checkout))
    await copyAssets(cache, join(root, userHome, '.cache/holdfast'))
    for (const name of ['vmlinuz', 'initrd.img'])
      await copyFile(defined(globSync(join(root, 'boot', `${name}-*`))[0], name), join(dir, name))
  } finally {
    await onHost('umount', root)
  }
}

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
 * Boots it without a network, runs `job.sh` in a login session of a user with sudo, and switches it off. The
 * processor is emulated, so everything takes ten times as long, or more. The disk stays as it was built.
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
  const words = [
    ...[
      '-accel',
      // With a thread for each processor, Node has crashed at its start under QEMU 7.2.
      'tcg,thread=single,tb-size=1024',
      '-machine',
      'q35',
      '-cpu',
      'Nehalem',
      '-smp',
      '2',
      '-m',
      '4G',
    ],
    ...[
      '-nic',
      'none',
      '-display',
      'none',
      '-vga',
      'none',
      '-serial',
      'file:share/console.log',
      '-no-reboot',
    ],
    ...[
      '-kernel',
      'vmlinuz',
      '-initrd',
      'initrd.img',
      '-append',
      'root=/dev/vda rw console=ttyS0 mitigations=off',
    ],
    ...['-drive', 'file=disk.img,format=raw,if=virtio,snapshot=on', '-device', 'virtio-rng-pci'],
    ...['-virtfs', 'local,path=share,mount_tag=share,security_model=none'],
  ]
  const qemu = spawn('setpriv', ['--pdeathsig', 'KILL', 'qemu-system-x86_64', ...words], {
    cwd: dir,
    stdio: ['ignore', 'inherit', 'inherit'],
    timeout: timeoutMs,
  })
  await once(qemu, 'exit')
  return (name) => readFile(join(dir, 'share', name), 'utf8').catch(() => '')
}
