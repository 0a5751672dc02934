import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { RemoteAssets } from '../assets/machine-assets.ts'
import { fileEntry, type TarEntry, textEntry, writeTarball } from '../assets/tar.ts'
import { pinnedImage } from '../base/constants.ts'
import {
  containerdConfig,
  containerdUnit,
  kubeletDropIn,
  kubeletUnit,
  nftProgram,
} from './machine-services.ts'

type Sources = Pick<RemoteAssets, 'binDir' | 'cniDir' | 'imagesDir' | 'nftFiles'>

/** Separate from the directory for user images, which the agent imports without pinning them. */
const imagesFolder = 'opt/holdfast/first-images'

/** It has imported the images once it is active. */
export const imagesService = 'holdfast-images.service'

/**
 * These images may be impossible to pull again. So they are pinned, which keeps kubelet from removing them, and written
 * to the disk before containerd records them. `--sync-fs` is ignored without `--local`.
 */
export const importImageCommand = [
  'ctr',
  '--namespace=k8s.io',
  'images',
  'import',
  '--local',
  '--sync-fs',
  '--snapshotter=overlayfs',
  '--label=io.cri-containerd.image=managed',
  `--label=${pinnedImage}`,
] as const

/** The machine imports the images itself, because the operator's workstation may be unable to run containerd. */
const importFiles = (images: readonly string[]): Record<string, string> => ({
  'etc/systemd/system/containerd.service.d/10-images.conf': `[Unit]\nWants=${imagesService}\n`,
  [`etc/systemd/system/${imagesService}`]: `[Unit]
Description=Import the images of Kubernetes
After=containerd.service
Before=kubelet.service
ConditionPathExists=/${imagesFolder}

[Service]
Type=oneshot
Restart=on-failure
RestartSec=5
TimeoutStartSec=10min
${images.map((name) => `ExecStart=/opt/holdfast/bin/${importImageCommand.join(' ')} /${imagesFolder}/${name}`).join('\n')}
ExecStart=/bin/mv /${imagesFolder} /${imagesFolder}.imported
ExecStart=/bin/rm -r /${imagesFolder}.imported
`,
})

const nftFolder = dirname(nftProgram)

/** The text files of an archive with these images. */
export const archiveSettings = (images: readonly string[]): Record<string, string> => ({
  ...realMachineFiles,
  ...importFiles(images),
  [nftProgram.slice(1)]:
    `#!/bin/sh\nexec ${nftFolder}/ld.so --library-path ${nftFolder} ${nftFolder}/nft "$@"\n`,
})

/**
 * Everything that turns a bare Debian or Ubuntu into a Kubernetes machine, to be unpacked at `/`: binaries, images
 * and services. Cached by content. Returns its path.
 */
export async function machineArchive(
  { binDir, cniDir, imagesDir, nftFiles }: Sources,
  cache: string,
): Promise<string> {
  const folders = { [imagesFolder]: imagesDir, 'opt/cni/bin': cniDir, 'opt/holdfast/bin': binDir }
  const settings = archiveSettings((await readdir(imagesDir)).sort())
  const id = createHash('sha256')
    .update(JSON.stringify([folders, nftFiles, settings]))
    .digest('hex')
    .slice(0, 12)
  const path = join(cache, 'machines', `machine-${id}.tar.gz`)
  if (existsSync(path)) return path
  const files: TarEntry[] = Object.entries(settings).map(([name, text]) =>
    textEntry(`./${name}`, text, modeOf(name)),
  )
  for (const [folder, source] of Object.entries(folders)) {
    for (const name of (await readdir(source)).sort())
      files.push(
        await fileEntry(`./${folder}/${name}`, join(source, name), folder === imagesFolder ? 0o644 : 0o755),
      )
  }
  for (const [name, source] of nftFiles)
    files.push(await fileEntry(`.${join(nftFolder, name)}`, source, 0o755))
  // No directory entries: tar creates missing directories, and leaves existing ones and links to them alone.
  await writeTarball(files, path)
  return path
}

const modeOf = (name: string): number =>
  `/${name}` === nftProgram ? 0o755 : name.includes('kubelet.service') ? 0o600 : 0o644

/** kube-proxy sets nf_conntrack limits before it writes the first rule that would load the module. */
const bootUnit = `[Unit]
Description=Prepare the kernel for Kubernetes
After=systemd-modules-load.service systemd-sysctl.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'modprobe -a overlay br_netfilter nf_conntrack || :; sysctl --quiet --load=/etc/sysctl.d/90-holdfast.conf || :'
`

/**
 * Distribution hardening, such as `rp_filter`, is kept. All root containers share one user's inotify instances, and the
 * default of 128 causes "too many open files". The watch limit is the highest default that the kernel would choose.
 */
const sysctls = `net.ipv4.ip_forward = 1
net.bridge.bridge-nf-call-iptables = 1
net.bridge.bridge-nf-call-ip6tables = 1
fs.inotify.max_user_instances = 8192
fs.inotify.max_user_watches = 1048576
`

/** Services and settings for a cgroup v2 machine that boots its own kernel, keyed by path relative to `/`. */
export const realMachineFiles: Readonly<Record<string, string>> = {
  'etc/containerd/config.toml': containerdConfig('systemd'),
  'etc/crictl.yaml': 'runtime-endpoint: unix:///run/containerd/containerd.sock\n',
  'etc/profile.d/holdfast.sh':
    'export PATH="/opt/holdfast/bin:$PATH" KUBECONFIG=/etc/kubernetes/admin.conf\n',
  'etc/sysctl.d/90-holdfast.conf': sysctls,
  'etc/systemd/system/holdfast-boot.service': bootUnit,
  'etc/systemd/system/containerd.service': containerdUnit,
  'etc/systemd/system/kubelet.service': kubeletUnit,
  'etc/systemd/system/kubelet.service.d/10-kubeadm.conf': kubeletDropIn,
}
