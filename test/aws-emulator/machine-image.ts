import { execFileSync } from 'node:child_process'
import {
  appendFileSync,
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { RemoteAssets } from '../../src/assets/machine-assets.ts'
import { pinnedImage } from '../../src/base/constants.ts'
import { archiveSettings } from '../../src/clouds/machine-archive.ts'
import { nftProgram } from '../../src/clouds/machine-services.ts'

/**
 * How Debian's cloud image differs from the local cloud's machines: it has cloud-init, curl and sshd, but no tools for
 * firewalls. Installed once into a folder of the cache that is laid over the machines' root; the root itself is only read. Returns that folder.
 */
export function imageLayer(machineRoot: string, cache: string): string {
  const folder = join(cache, 'tests', `aws-cloud-image-${basename(dirname(machineRoot))}`)
  if (existsSync(folder)) return folder
  const draft = `${folder}.new`
  rmSync(draft, { recursive: true, force: true })
  for (const name of ['upper', 'work', 'root']) mkdirSync(join(draft, name), { recursive: true })
  execFileSync('unshare', ['--mount', '--propagation', 'private', 'sh', '-ec', install], {
    env: {
      ...process.env,
      // That of the tests does not exist there, and packages need one.
      TMPDIR: '/tmp',
      DRAFT: draft,
      MACHINE_ROOT: machineRoot,
      DEBIAN_FRONTEND: 'noninteractive',
      LC_ALL: 'C',
    },
    stdio: ['ignore', 'ignore', 'inherit'],
    timeout: 300_000,
  })
  renameSync(join(draft, 'upper'), folder)
  rmSync(draft, { recursive: true, force: true })
  return folder
}

const install = `
cd "$DRAFT"
mount -t overlay -o "lowerdir=$MACHINE_ROOT,upperdir=upper,workdir=work" overlay root
mount -t proc proc root/proc
mount -t tmpfs tmpfs root/var/lib/apt/lists
mount -t tmpfs tmpfs root/var/cache/apt
mount -t tmpfs tmpfs root/tmp
mkdir -p root/var/cache/apt/archives/partial root/var/lib/apt/lists/partial root/tmp/apt.conf.d
cat /etc/resolv.conf >root/tmp/resolv.conf
mount --bind root/tmp/resolv.conf root/etc/resolv.conf
for file in $(grep -ls Acquire:: /etc/apt/apt.conf.d/*); do cp "$file" root/tmp/apt.conf.d/; done
mount --bind root/tmp/apt.conf.d root/etc/apt/apt.conf.d
chroot root apt-get -q update
chroot root apt-get -qy install --no-install-recommends cloud-init curl openssh-server
chroot root apt-get -qy purge conntrack ethtool iptables nftables
# cloud-init uses tokens for the metadata service only where the hypervisor is EC2's, and a container has none.
sed -i s,/sys/hypervisor/uuid,/etc/hypervisor-uuid, root/usr/lib/python3/dist-packages/cloudinit/sources/DataSourceEc2.py
`

/** The folder that the machine archive would unpack. */
export function placeNft(files: RemoteAssets['nftFiles'], folder: string): string {
  mkdirSync(folder)
  for (const [name, source] of files) copyFileSync(source, join(folder, name))
  writeFileSync(join(folder, basename(nftProgram)), archiveSettings([])[nftProgram.slice(1)] ?? '')
  for (const name of ['ld.so', basename(nftProgram)]) chmodSync(join(folder, name), 0o755)
  return folder
}

export interface Image {
  /** From `imageLayer`. */
  layer: string
  /** From `placeNft`. */
  nft: string
  /** Archives with the images of the add-ons. A later one replaces the names of an earlier one. */
  addonImages: readonly string[]
  gateway: string
  /** Of AWS's API. */
  endpoint: string
  /** Otherwise it has Kubernetes, as if it had unpacked the machine archive. */
  isBare: boolean
}

/** The hosts file as in Debian's image. The rest saves time, or concerns what a container does not have. */
const cloudConfig = `datasource_list: [Ec2]
manage_etc_hosts: true
network: {config: disabled}
ssh_genkeytypes: [ed25519]
locale: false
resize_rootfs: false
growpart: {mode: 'off'}
`

/**
 * Prepares a machine's own layer. Node and the agent, which machines of the local cloud have, are taken away: instances
 * download them.
 * @param balancers names that lead to the gateway
 */
export function layImage(
  upper: string,
  { layer, nft, addonImages, gateway, endpoint, isBare }: Image,
  balancers: readonly string[],
): void {
  const put = (path: string, text: string) => {
    mkdirSync(dirname(join(upper, path)), { recursive: true })
    writeFileSync(join(upper, path), text)
  }
  mkdirSync(upper, { recursive: true })
  // Nothing changes a file below /usr in place, so links do, where the file system is the same.
  const copy = 'cp -al "$1/usr" "$2" 2>/dev/null || cp -a "$1/usr" "$2"; cp -a "$1/etc" "$1/var" "$2"'
  execFileSync('sh', ['-ec', copy, 'sh', layer, upper])
  if (!isBare) cpSync(nft, join(upper, dirname(nftProgram)), { recursive: true })
  put('/etc/hypervisor-uuid', 'ec2e1916-9099-7caf-fd21-012345abcdef\n')
  put('/etc/cloud/cloud.cfg.d/99-bed.cfg', cloudConfig)
  appendFileSync(join(upper, 'etc/cloud/templates/hosts.debian.tmpl'), `${gateway} ${balancers.join(' ')}\n`)
  const units = '/etc/systemd/system'
  put(
    `${units}/as-on-ec2.service`,
    `[Unit]
DefaultDependencies=no
After=holdfast-boot.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/sbin/ip route replace 169.254.169.254 via ${gateway} dev eth0
ExecStart=/usr/bin/umount /opt/holdfast/node /opt/holdfast/agent.cjs${isBare ? ' /opt/holdfast/bin' : ''}
`,
  )
  put(
    `${units}/cloud-init.service.d/bed.conf`,
    '[Unit]\nRequires=as-on-ec2.service\nAfter=as-on-ec2.service\n',
  )
  // It only looks for a network to configure.
  put(`${units}/cloud-init-local.service.d/bed.conf`, '[Service]\nExecStart=\nExecStart=/bin/true\n')
  // The local cloud enables these two, but only the user data may start them for the first time.
  const later = '[Unit]\nAfter=cloud-init.service\nConditionPathExists=/etc/holdfast/user-data.json\n'
  put(`${units}/holdfast-agent.service.d/later.conf`, later)
  if (isBare) put(`${units}/containerd.service.d/later.conf`, later)
  const load = `/opt/holdfast/bin/ctr --namespace k8s.io images import --local --label=${pinnedImage}`
  const loads = addonImages.map((archive, at) => {
    copyFileSync(archive, join(upper, `addon-${at}.tar`))
    return `ExecStartPost=${load} /addon-${at}.tar\n`
  })
  put(`${units}/containerd.service.d/addons.conf`, `[Service]\nTimeoutStartSec=300\n${loads.join('')}`)
  // For the agent and the tasks that it or an operator starts.
  const variable = `AWS_ENDPOINT_URL=${endpoint}\n`
  put('/etc/systemd/system.conf.d/endpoint.conf', `[Manager]\nDefaultEnvironment=${variable}`)
  put('/etc/ssh/sshd_config.d/endpoint.conf', `SetEnv ${variable}`)
}
