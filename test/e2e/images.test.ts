import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import type { Allowance } from '../../src/kube/network/policies/isolation.ts'
import { renderSources } from '../../src/kube/network/policies/sources.ts'
import { renderPolicies } from '../../src/kube/network/policies/table.ts'
import { renderReservedPorts } from '../../src/kube/network/reserved-ports.ts'
import { scratch } from '../assets/scratch.ts'
import { assets } from './support/kubectl.ts'

/** The files of one of the machines' images. */
async function rootOf(name: string): Promise<string> {
  const dir = await scratch()
  execFileSync('tar', ['-xf', join((await assets()).imagesDir, `${name}.tar`), '-C', dir])
  const blob = (digest: string) => join(dir, 'blobs', digest.replace(':', '/'))
  const json = (file: string) => JSON.parse(readFileSync(file, 'utf8'))
  const { layers } = json(blob(json(join(dir, 'index.json')).manifests[0].digest))
  const root = join(dir, 'root')
  mkdirSync(join(root, 'dev'), { recursive: true })
  execFileSync('tar', ['-xf', blob(layers[0].digest), '-C', root])
  return root
}

test('/pause -v ends well, as the health check of `kubeadm upgrade` expects', async () => {
  const { status } = spawnSync('chroot', ['--userspec=65535:65535', await rootOf('pause'), '/pause', '-v'], {
    timeout: 10_000,
  })

  expect(status).toBe(0)
})

test('/pause waits, and ends well when it is asked to', async () => {
  const child = spawn('chroot', ['--userspec=65535:65535', await rootOf('pause'), '/pause'])
  const hasBlockedSignals = () =>
    /^Name:\s+pause$[\s\S]*^SigBlk:\s+0*[1-9a-f]/m.test(readFileSync(`/proc/${child.pid}/status`, 'utf8'))
  await vi.waitUntil(hasBlockedSignals, { timeout: 10_000 })

  child.kill('SIGTERM')

  expect(await once(child, 'exit')).toEqual([0, null])
})

test('CoreDNS has root certificates where Go looks for them', async () => {
  const bundle = readFileSync(join(await rootOf('coredns'), 'etc/ssl/cert.pem'), 'utf8')

  const subjects = bundle
    .split(/(?<=-----END CERTIFICATE-----)\n/)
    .flatMap((pem) => (pem ? [new X509Certificate(pem).subject] : []))

  expect(subjects).toContainEqual(expect.stringContaining('ISRG Root X1'))
})

const elements = ['10.96.0.1 . tcp . 443', '10.96.0.10 . udp . 53', '10.96.0.11 . sctp . 80']

/** In a network of its own: the host's nft makes a set, kube-proxy's makes its rules, and the host's lists all of them. */
async function sharedRules(hostsNft: string): Promise<string> {
  const root = await rootOf('kube-proxy')
  const script = `
    touch "$0/dev/null" && mount --bind /dev/null "$0/dev/null"
    chroot "$0" ${hostsNft} 'add table ip firewall; add set ip firewall ports { type ifname; }'
    for round in 1 2; do chroot "$0" /usr/sbin/nft -f - <"$0/rules"; done
    chroot "$0" ${hostsNft} list ruleset`
  const rules = `add table ip kube-proxy
    add set ip kube-proxy ips { type ipv4_addr . inet_proto . inet_service; }
    add element ip kube-proxy ips { ${elements.join(', ')} }
  `
  execFileSync('tee', [join(root, 'rules')], { input: rules })
  return execFileSync('unshare', ['--net', '--mount', 'sh', '-ec', script, root], { encoding: 'utf8' })
}

test.each([
  ['Debian 12', '/usr/sbin/nft.old'],
  ['Debian 13', '/opt/nft/ld.so --library-path /opt/nft /opt/nft/nft'],
])(
  'kube-proxy’s nft and that of %s do not crash each other, and list entries as they were written',
  async (_, hostsNft) => {
    const listed = await sharedRules(hostsNft)

    for (const part of ['set ports', ...elements]) expect(listed).toContain(part)
  },
)

test('the old nft of official kube-proxy images survives the tables that an agent writes with a new nft', async () => {
  const ranges = [1, 9].map((first) => [first, first + 2] as const)
  const allowed: Allowance[] = [{ addresses: ranges, protocol: 'TCP', ports: [...ranges] }]
  const ports = [1, 2].map((n) => ({
    device: `veth${n}`,
    mac: `02:00:00:00:00:0${n}`,
    address: `10.0.0.${n}`,
  }))
  const pods = ports.map(({ address }) => ({ address, ingress: allowed, egress: allowed }))
  const reserved = renderReservedPorts([{ addresses: ['127.0.0.1'], ports: [1, 2] }])
  const script = `
    cat >"$0/rules"
    chroot "$0" /opt/nft/ld.so --library-path /opt/nft /opt/nft/nft -f /rules
    chroot "$0" /usr/sbin/nft.old list ruleset`

  const listed = execFileSync('unshare', ['--net', 'sh', '-ec', script, await rootOf('kube-proxy')], {
    input: renderSources(ports) + renderPolicies(pods, true) + reserved,
    encoding: 'utf8',
  })

  for (const part of ['set owners', 'set set-2', 'jump allowed-2']) expect(listed).toContain(part)
})
