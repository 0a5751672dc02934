import { beforeAll, expect, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import { silent } from '../../../src/base/events.ts'
import { type SshHost, sshHost } from '../../../src/base/exec/ssh.ts'
import { remoteSoftware } from '../../../src/clouds/software.ts'
import {
  observeFleetBalancerHost,
  startFleetBalancer,
  stopFleetBalancer,
} from '../../../src/control-plane/kubeadm/balancer/fleet-balancer.ts'
import { startGateway, stopGateway } from '../../../src/control-plane/kubeadm/balancer/gateway.ts'
import { softwareOfHosts } from '../../../src/control-plane/kubeadm/connect/agents.ts'
import { gatewayFolder, gatewayUnit } from '../../../src/control-plane/kubeadm/host/paths.ts'
import {
  connectionProblems,
  neededConnections,
  type Peer,
  vrrpProblems,
} from '../../../src/control-plane/kubeadm/preflight/connectivity.ts'
import { prerequisiteProblems } from '../../../src/control-plane/kubeadm/preflight/prerequisites.ts'
import { sh } from '../../e2e/support/administrator.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import {
  type Mirror,
  proxiedRequests,
  withFirewalld,
  withLoginProxy,
  withMirror,
  withNoexec,
  withoutTar,
} from '../../e2e/support/unfriendly.ts'
import { eventually } from '../../e2e/support/wait.ts'

const bed = hostBed('ab', 'unfriendly')
const { host } = bed
let [a, b]: SshHost[] = []
let mirror: Mirror

const software = () => softwareOfHosts(remoteSoftware({ cache: bed.home.cache, report: silent }))

beforeAll(async () => {
  const hosts = [host('a')]
  await withFirewalld(hosts, [], 'worker')
  for (const trait of [withLoginProxy, withNoexec, withoutTar]) await trait(hosts)
  mirror = await withMirror(bed.home, hosts)
  await restartHost(bed.home, host('a'))
  const options = { folder: bed.computer, acceptNewHostKeys: true }
  ;[a, b] = bed.hosts.map(({ name, ssh }) => sshHost(name, { ...ssh, user: 'admin' }, options))
  return mirror.close
})

test('the traits survive a restart', async () => {
  await sh(host('a'), `kubeadm config images pull --kubernetes-version=${kubernetes.defaultVersion}`)
  await a.run(['kubectl', '--server=https://api.test', '--token=x', 'version']).catch(() => {})

  expect([...mirror.pulls]).toEqual(['host-a kube-scheduler'])
  expect(await proxiedRequests([host('a')])).toEqual(['CONNECT api.test:443 HTTP/1.1'])
  const runIn = (folder: string) => sh(host('a'), 'cp /bin/true "$1"; "$1/true"', folder)
  for (const folder of ['/tmp', '/var/lib']) await expect(runIn(folder)).rejects.toThrow('denied')
  await runIn('/var/lib/containerd')
  expect(await sh(host('b'), 'systemctl is-enabled firewalld haproxy keepalived || :')).toBe(
    'disabled\n'.repeat(3),
  )
})

test('only missing tools and an unusable /opt are refused', async () => {
  const found = async (one: SshHost) =>
    (await prerequisiteProblems(one, { needsNft: true, endpoint: 'api.shop.internal' }))
      .map(({ severity, message }) => `${severity} ${message}`)
      .join('\n')

  expect(await found(a)).toMatch(/^warning .*\/etc\/environment.*$/)
  await sh(host('b'), 'mount -t tmpfs -o noexec none /opt; mv /usr/sbin/nft /root')
  expect(await found(b)).toMatch(/^error .* missing nft\nerror .* cannot run .*$/)
  expect(await sh(host('b'), 'ls -A /opt')).toBe('')
  await sh(host('b'), 'mount -o remount,ro /opt; mv /root/nft /usr/sbin')
  expect(await found(b)).toMatch(/^error .* cannot write .*$/)
  await sh(host('b'), 'umount /opt')
  expect(await found(b)).toBe('')
})

test.each(['', '--zone=dmz --add-interface=eth0', '--zone=work --add-source=SOURCE'])(
  'the remedies open firewalld in the right zone %s',
  async (binding) => {
    if (binding) await sh(host('a'), `firewall-cmd ${binding.replace('SOURCE', host('b').address)}`)
    const peers = bed.hosts.map(({ address }, at): Peer => {
      const role = { role: 'master', isNew: true, isRouted: false } as const
      return { ...role, host: [a, b][at], address, internalIp: address, ports: [] }
    })
    const problems = async () => [
      ...(await connectionProblems(neededConnections(peers, 6443, [{ protocol: 'udp', port: 4789 }]))),
      ...(await vrrpProblems(peers, peers)),
    ]

    const commands = new Set((await problems()).map(({ remedy = '' }) => remedy.split('`')[1]))
    for (const command of commands) await sh(host('a'), command)

    expect(commands.size).toBe(2)
    expect(await problems()).toEqual([])
  },
)

const startNginx = (on: SshHost, address: string) =>
  startGateway(
    on,
    () => software().gateway(on),
    { kind: 'nginx', address, masters: [bed.address(99)] },
    { own: address, port: 6443 },
  )

test('load balancers run without tar and with a noexec /var, and leave nothing behind', async () => {
  const vip = { address: bed.address(100), hosts: bed.hosts.map(({ address }) => address), doors: [] }
  const observe = () => observeFleetBalancerHost(a, vip.address)

  await startNginx(a, host('a').address)
  await startFleetBalancer(a, software(), await observe(), vip)

  await eventually('the host has the VIP', 30_000, async () =>
    expect((await observe()).hasAddress).toBe(true),
  )
  expect((await observe()).listening).toContain(`${host('a').address}:6443`)
  await stopGateway(a)
  await stopFleetBalancer(a)
  expect(await sh(host('a'), 'ls -A /var/lib/holdfast; ls -A /opt')).not.toMatch(/holdfast|gateway|front/)
})

test("an earlier release's chroot stays where it is, until it cannot run there", async () => {
  const root = () => sh(host('b'), `systemctl show --value --property=RootDirectory ${gatewayUnit}`)
  await b.upload(await software().gateway(b), '/root/root.tar')
  await sh(host('b'), 'mkdir -p "$1"; tar -xf /root/root.tar -C "$1"', gatewayFolder)

  await startNginx(b, host('b').address)
  expect(await root()).toMatch(/^\/var\//)

  await withNoexec([host('b')])
  await startNginx(b, host('b').address)
  expect(await root()).toMatch(/^\/opt\//)
})
