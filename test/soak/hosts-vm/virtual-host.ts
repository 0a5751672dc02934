import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type SshHost, type SshTarget, sshHost } from '../../../src/base/exec/ssh.ts'
import type { Home } from '../../../src/base/system/home.ts'
import { networkDevice } from '../../../src/clouds/local/network/network.ts'
import { installDebian13, onHost, putFiles, user, userHome } from '../../e2e/support/debian-13.ts'
import {
  buildDisk,
  installQemu,
  kernelPackages,
  rootMount,
  startQemu,
} from '../../e2e/support/virtual-machine.ts'
import { eventually } from '../../e2e/support/wait.ts'

export interface VirtualHost {
  /** As a user with sudo. */
  ssh: SshTarget
  host: SshHost
  stop(): Promise<void>
}

interface Options {
  name: string
  address: string
  identityFile: string
  /** The home of the test hosts, whose bridge it joins. */
  home: Home
}

const packages = [
  ...kernelPackages,
  ...['iproute2', 'nftables', 'openssh-server', 'procps'],
  ...['auditd', 'policycoreutils', 'selinux-policy-default'],
]

/** SSH commands, health checks and the agent's start must finish in time while kubelet keeps the emulated CPU busy. */
const forSlowCpu = {
  '/etc/systemd/system.conf': '[Manager]\nTimerSlackNSec=10ms\n',
  '/etc/systemd/system/user.slice.d/weight.conf': '[Slice]\nCPUWeight=400\n',
  '/etc/systemd/system/holdfast-balancer.service.d/weight.conf': '[Service]\nCPUWeight=2000\n',
  '/etc/systemd/system/holdfast-agent.service.d/timeout.conf': '[Service]\nTimeoutStartSec=180\n',
}

async function install(root: string, { name, address, identityFile, home }: Options): Promise<void> {
  await installDebian13(root, home.cache, packages)
  const gateway = address.replace(/\d+$/, '1')
  await putFiles(root, {
    '/etc/fstab': rootMount,
    '/etc/hostname': `${name}\n`,
    '/etc/hosts': `127.0.0.1 localhost\n127.0.1.1 ${name}\n`,
    '/etc/selinux/config': 'SELINUX=enforcing\nSELINUXTYPE=default\n',
    '/etc/systemd/network/wired.network': `[Match]\nName=en*\n[Network]\nAddress=${address}/24\nGateway=${gateway}\n`,
    ...forSlowCpu,
    [`${userHome}/.ssh/authorized_keys`]: await readFile(`${identityFile}.pub`, 'utf8'),
  })
  await onHost('systemctl', `--root=${root}`, 'enable', 'systemd-networkd.service')
  await onHost('chroot', root, 'setfiles', '-F', '/etc/selinux/default/contexts/files/file_contexts', '/')
}

/** Boots Debian 13 with its own kernel, cgroup v2, and SELinux enforcing Debian's policy. It has sshd, but no container runtime. */
export async function startVirtualHost(options: Options): Promise<VirtualHost> {
  const { name, address, identityFile, home } = options
  const [dir, tap] = [join(home.dir, name), `${home.prefix}-vm`]
  await installQemu()
  await buildDisk(dir, (root) => install(root, options))
  const bridge = networkDevice(home, { index: 0 })
  // The tap device exists only while QEMU runs.
  const nic = `tap,model=virtio-net-pci,ifname=${tap},script=no,downscript=no`
  const qemu = startQemu(dir, ['-nic', nic, '-serial', 'file:console.log'], 'security=selinux')
  const exited = once(qemu, 'exit')
  const ssh = { address, user, identityFile }
  const host = sshHost(name, ssh, { folder: dir, acceptNewHostKeys: true })
  async function stop(): Promise<void> {
    await host.close()
    qemu.kill()
    await exited
  }
  try {
    await eventually(`${tap} exists`, 30_000, () => onHost('ip', 'link', 'set', tap, 'master', bridge, 'up'))
    await eventually(`${name} accepts logins`, 400_000, () => host.run(['true']), 3_000)
  } catch (error) {
    await stop()
    console.log(await readFile(join(dir, 'console.log'), 'utf8'))
    throw error
  }
  return { ssh, host, stop }
}
