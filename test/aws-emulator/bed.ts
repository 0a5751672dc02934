import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { bundleAgent } from '../../src/assets/agent-bundle.ts'
import type { MachineAssets } from '../../src/assets/machine-assets.ts'
import { resolveAssets, resolvePortableAssets } from '../../src/assets/resolve.ts'
import { textAt } from '../../src/base/aws/xml.ts'
import { kubernetes } from '../../src/base/constants.ts'
import { silent } from '../../src/base/events.ts'
import { resolveHome } from '../../src/base/system/home.ts'
import { archiveName } from '../../src/clouds/aws/artifacts.ts'
import { bucketFiles } from '../../src/clouds/aws/bucket.ts'
import { deleteNetwork, ensureNetwork } from '../../src/clouds/local/network/network.ts'
import { localPaths, writeRecord } from '../../src/clouds/local/records/records.ts'
import type { LocalCluster } from '../../src/clouds/local/types.ts'
import { type Account, startAccount } from './account.ts'
import { taggedAs } from './admin.ts'
import type { Facts } from './facts.ts'
import { instancesOn } from './instances.ts'
import { listen } from './listen.ts'
import { apiserverPort, loadBalancer } from './load-balancer.ts'
import { imageLayer, placeNft } from './machine-image.ts'
import { metadataServer } from './metadata-server.ts'
import { balancerAccepts } from './security-groups.ts'
import { sshEntrance } from './ssh-entrance.ts'
import { writeStandIns } from './stand-ins.ts'

/**
 * An AWS whose instances are real machines: moto answers the API, and for each instance that it reports one machine of the
 * local cloud boots, runs that instance's user data and gets the volumes that are attached to it.
 */
export interface Bed extends Account {
  assets: MachineAssets
  /** A test's own client reaches the internal load balancer here, as if it were in the network. */
  gateway: string
  /** Put before a command, it makes that see AWS's names as a computer on the internet does. */
  outside: readonly [string, ...string[]]
  machines(): { id: string; address: string; zone: string; role: string }[]
  consoleOf(id: string): string
  /** Starts an instance beside another one, outside its group. Unless it is bare, it has the same user data and tags. */
  addInstance(beside: string, options: { isBare: boolean }): Promise<string>
  /** Tells an instance that it is about to end. A group ends it once it agrees; a spot instance is left to the test. */
  announceEnd(id: string, by: 'group' | 'spot'): void
}

/** The state store of a bed that is not bare. */
export const storePlace = { bucket: 'state', prefix: 'team' }

/** The operator's public address, for `--api-access`. */
export const operatorRange = '192.0.2.0/24'
const operatorAddress = '192.0.2.10'
/** Another bed may run at the same time. */
const ownLoopback = `127.${1 + ((process.pid >> 8) % 254)}.${process.pid % 256}`
/** Where the operator finds load balancers. Nothing listens at the second address. */
const fromOutside = { open: `${ownLoopback}.1`, internal: `${ownLoopback}.2` }

interface BedOptions {
  /**
   * A new account, whose machines download Kubernetes. That takes minutes and gigabytes. Otherwise machines have it
   * already, and the account is prepared for `storePlace`.
   */
  isBare?: boolean
  /** Writes images into `dir` that replace the add-ons' stand-ins, and returns their archives. */
  realImages?: (dir: string, endpoint: string) => Promise<string[]>
}

export async function startBed({ isBare = false, realImages }: BedOptions = {}): Promise<Bed> {
  const folder = mkdtempSync(join(tmpdir(), `holdfast-test-${process.pid}-`))
  const { cache } = resolveHome({ ...process.env, HOLDFAST_HOME: folder })
  const home = { ...resolveHome({ HOLDFAST_HOME: folder }), cache }
  const wanted = { kubernetesVersion: kubernetes.defaultVersion, cache, report: silent }
  const agent = await bundleAgent(join(import.meta.dirname, '../../src/clouds/aws/agent/main.ts'), cache)
  const resolved = await resolveAssets(wanted)
  const assets = { ...resolved, agentBundle: agent.path, agentSha256: agent.sha256 }
  const layer = imageLayer(assets.machineRoot, cache)
  const nft = placeNft((await resolvePortableAssets(wanted)).nftFiles, join(folder, 'nft'))
  const standIns = await writeStandIns(cache, join(folder, 'stand-ins.tar'))
  const cluster: LocalCluster = { name: 'aws', index: 0, groups: {} }
  mkdirSync(localPaths(home).cluster(cluster.name), { recursive: true })
  const network = await ensureNetwork(home, cluster, { egress: 'none' })
  await writeRecord(localPaths(home).clusterRecord(cluster.name), { ...cluster, network })
  const { device, gateway, cidr } = network

  const entrance = sshEntrance((...asked) => account.front.allows(...asked))
  const account: Account = await startAccount({
    host: gateway,
    region: 'eu-central-1',
    entrance: `${gateway}:${await listen(entrance, gateway)}`,
    network: cidr,
    onPassed({ action, body }) {
      if (action === 'RebootInstances') instances.reboot(new URLSearchParams(body).get('InstanceId.1') ?? '')
    },
  })
  const { moto, call, region } = account
  const instances = instancesOn(home, cluster.name, assets, {
    layer,
    nft,
    addonImages: [standIns, ...((await realImages?.(join(folder, 'images'), account.endpoint)) ?? [])],
    gateway,
    endpoint: account.endpoint,
    isBare,
  })
  let facts = await moto.facts()
  const ending = new Map<string, 'group' | 'spot'>()
  const metadata = metadataServer((address) => {
    const found = facts.instances.find((one) => one.address === address)
    if (!found) return undefined
    const userData = Buffer.from(found.userData, 'base64').toString()
    return { ...found, userData, sshKeys: () => moto.sshKeys(found.id), endedBy: () => ending.get(found.id) }
  })
  route(device, gateway, await listen(metadata, gateway))
  const masters = () =>
    instances.machines().flatMap(({ role, address }) => (role === 'master' ? [address] : []))
  const accepts = (isPublic: boolean, client: string) =>
    balancerAccepts(facts, isPublic, client, apiserverPort, gateway)
  const internal = loadBalancer(masters, (client) => client === gateway || accepts(false, client))
  const open = loadBalancer(masters, () => accepts(true, operatorAddress))
  await Promise.all([listen(internal, gateway, apiserverPort), listen(open, fromOutside.open, apiserverPort)])

  if (!isBare) {
    await account.prepare(storePlace.bucket)
    const name = archiveName(wanted.kubernetesVersion, resolved.versions.architecture)
    await bucketFiles(account.client, region, storePlace).nameArchive(name, 'f'.repeat(64))
  }

  const [hosts, resolver] = [join(folder, 'hosts'), join(folder, 'resolv.conf')]
  writeFileSync(resolver, `nameserver ${fromOutside.internal}\n`)
  let names = ''
  let stopped = false
  let trouble: unknown
  async function follow(): Promise<void> {
    facts = await moto.facts()
    if (names !== hostsOutside(facts)) writeFileSync(hosts, hostsOutside(facts))
    names = hostsOutside(facts)
    await instances.follow(facts)
  }
  await follow()
  const following = (async () => {
    while (!stopped) {
      await follow().catch((error: unknown) => {
        trouble = error
      })
      await sleep(1_000)
    }
  })()

  const withNames = 'mount --bind "$1" /etc/hosts; mount --bind "$2" /etc/resolv.conf; shift 2; exec "$@"'
  return {
    ...account,
    assets,
    gateway,
    outside: ['unshare', '--mount', 'sh', '-ec', withNames, 'sh', hosts, resolver],
    machines: instances.machines,
    consoleOf: (id) => `${trouble ?? ''}\n${instances.consoleOf(id)}`,
    async addInstance(beside, options) {
      const described = await call('ec2', 'DescribeInstances', { 'InstanceId.1': beside })
      const of = (field: string) => textAt(described, `reservationSet/item/instancesSet/item/${field}`)
      const { tags = {}, userData = '' } = facts.instances.find(({ id }) => id === beside) ?? {}
      const own = Object.fromEntries(Object.entries(tags).filter(([key]) => !key.startsWith('aws:')))
      const same = options.isBare ? {} : { UserData: userData, ...taggedAs('instance', own) }
      const one = { MinCount: '1', MaxCount: '1', ImageId: of('imageId'), SubnetId: of('subnetId') }
      return textAt(await call('ec2', 'RunInstances', { ...one, ...same }), 'instancesSet/item/instanceId')
    },
    announceEnd: (id, by) => void ending.set(id, by),
    async stop() {
      stopped = true
      await following
      await instances.endAll()
      for (const server of [metadata, entrance, internal, open]) server.close()
      await account.stop()
      execFileSync('nft', ['delete', 'table', 'ip', `${device}-imds`])
      await deleteNetwork(home, cluster)
      rmSync(home.dir, { recursive: true, force: true })
    },
  }
}

/** Machines reach the servers on this host, and the one for metadata at its usual address. */
function route(device: string, gateway: string, metadataPort: number): void {
  const input = `insert rule inet ${device} input iifname ${device} ip daddr ${gateway} accept
table ip ${device}-imds {
  chain pre {
    type nat hook prerouting priority dstnat
    iifname ${device} ip daddr 169.254.169.254 tcp dport 80 dnat to ${gateway}:${metadataPort}
  }
}
`
  execFileSync('nft', ['-f', '-'], { input })
}

function hostsOutside({ balancers, records }: Facts): string {
  const lines = balancers.map(({ name, isPublic }) => {
    const aliases = Object.keys(records).filter((record) => records[record] === name)
    return [isPublic ? fromOutside.open : fromOutside.internal, name, ...aliases].join(' ')
  })
  return ['127.0.0.1 localhost', ...lines, ''].join('\n')
}
