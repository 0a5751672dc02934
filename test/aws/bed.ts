import { execFileSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { bundleAgent } from '../../src/assets/agent-bundle.ts'
import type { MachineAssets } from '../../src/assets/machine-assets.ts'
import { sha256OfFile } from '../../src/assets/manifest.ts'
import { resolveAssets } from '../../src/assets/resolve.ts'
import { type AwsClient, awsClient } from '../../src/aws/client.ts'
import { formEncode } from '../../src/aws/sign.ts'
import { elementsAt, parseXml, textAt, type Xml } from '../../src/aws/xml.ts'
import { bucketFiles } from '../../src/clouds/aws/bucket.ts'
import { archiveName } from '../../src/clouds/aws/programs.ts'
import { readUserData } from '../../src/clouds/aws/user-data.ts'
import { initPid, killMachine, removeMachine, startMachine } from '../../src/clouds/local/machine.ts'
import { machineFolders } from '../../src/clouds/local/machine-folder.ts'
import { deleteNetwork, ensureNetwork } from '../../src/clouds/local/network.ts'
import { localPaths, writeRecord } from '../../src/clouds/local/records.ts'
import type { LocalCluster, LocalMachine } from '../../src/clouds/local/types.ts'
import { ensureLoop, freeLoop } from '../../src/clouds/local/volume-loop.ts'
import { machineArchive } from '../../src/clouds/machine-archive.ts'
import { kubernetes } from '../../src/common/constants.ts'
import { silent } from '../../src/common/events.ts'
import { resolveHome } from '../../src/system/home.ts'
import { type ApiFront, apiFront } from './api-front.ts'
import { listen } from './listen.ts'
import { apiserverPort, loadBalancer } from './load-balancer.ts'
import { imageLayer, layImage } from './machine-image.ts'
import { type BootedInstance, metadataServer } from './metadata-server.ts'
import { type Moto, startMoto } from './moto.ts'
import { sshEntrance } from './ssh-entrance.ts'

/**
 * An AWS whose instances are real machines: moto answers the API, and for each instance that it reports one machine of the
 * local cloud boots, runs that instance's user data and gets the volumes that are attached to it.
 */
export interface Bed {
  moto: Moto
  assets: MachineAssets
  /** What an operator's commands need to use this AWS. */
  env: Record<string, string>
  front: ApiFront
  client: AwsClient
  region: string
  zones: readonly string[]
  /** In front of the apiservers, as a network load balancer would be. */
  endpoint: { address: string; port: number }
  /** A call in AWS's query protocol. */
  call(service: keyof typeof versions, action: string, parameters?: Record<string, string>): Promise<Xml>
  /** The network of the machines, and its subnet in the first zone. */
  vpc: string
  subnet: string
  machines(): { id: string; address: string; zone: string; role: string }[]
  consoleOf(id: string): string
  /** Starts an instance beside another one, outside its group. Unless it is bare, it has the same user data and tags. */
  addInstance(beside: string, options: { isBare: boolean }): Promise<string>
  /** Ends an instance as its auto scaling group does: once the instance itself agrees. */
  endByGroup(id: string): void
  stop(): Promise<void>
}

const versions = { ec2: '2016-11-15', autoscaling: '2011-01-01', elasticloadbalancing: '2015-12-01' }

interface Booted {
  machine: LocalMachine
  instance: BootedInstance
  volumes: Set<string>
}

/** Machines download Kubernetes, too. That takes minutes and gigabytes, so it is only done when asked for. */
const bare = process.env['HOLDFAST_TEST_BARE'] === '1'

/** The bed's state store. It has the programs that machines download. */
export const storePlace = { bucket: 'state', prefix: 'team' }

export async function startBed(): Promise<Bed> {
  const folder = mkdtempSync(join(tmpdir(), `holdfast-test-${process.pid}-`))
  const { cache } = resolveHome({ ...process.env, HOLDFAST_HOME: folder })
  const home = { ...resolveHome({ HOLDFAST_HOME: folder }), cache }
  const kubernetesVersion = kubernetes.defaultVersion
  const agent = await bundleAgent(join(import.meta.dirname, '../../src/clouds/aws/agent/main.ts'), cache)
  const resolved = await resolveAssets({ kubernetesVersion, cache, report: silent })
  const assets = { ...resolved, agentBundle: agent.path, agentSha256: agent.sha256 }
  const region = 'us-east-1'
  const zones = [...'abc'].map((letter) => region + letter)
  const cluster: LocalCluster = { name: 'aws', index: 0, groups: {} }
  mkdirSync(localPaths(home).cluster(cluster.name), { recursive: true })
  const network = await ensureNetwork(home, cluster, { egress: 'none' })
  await writeRecord(localPaths(home).clusterRecord(cluster.name), { ...cluster, network })
  const { device, gateway, cidr } = network
  const booted = new Map<string, Booted>()
  const starting = new Map<string, BootedInstance>()
  const ending = new Set<string>()
  /** moto does not show a reboot. */
  const rebooting = new Set<string>()

  const entrance = sshEntrance()
  const moto = await startMoto(gateway, {
    entrance: `${gateway}:${await listen(entrance, gateway)}`,
    balancer: gateway,
  })
  const metadata = metadataServer((address) => starting.get(address))
  const metadataPort = await listen(metadata, gateway)
  const front = apiFront(moto.endpoint, ({ action, body }) => {
    if (action === 'RebootInstances') rebooting.add(new URLSearchParams(body).get('InstanceId.1') ?? '')
  })
  const frontUrl = `http://${gateway}:${await listen(front.server, gateway)}`
  const machines = () => [...booted.values()].map(({ machine }) => machine)
  const balancer = loadBalancer(() =>
    machines().flatMap(({ role, address }) => (role === 'master' ? [address] : [])),
  )
  await listen(balancer, gateway, apiserverPort)
  // The machines may reach these three on the host, and the metadata service at its usual address.
  run('nft', 'insert', 'rule', 'inet', device, 'input', 'iifname', device, 'ip', 'daddr', gateway, 'accept')
  run('nft', 'add', 'table', 'ip', `${device}-imds`)
  run('nft', 'add', 'chain', 'ip', `${device}-imds`, 'pre', '{ type nat hook prerouting priority dstnat; }')
  const toService = ['iifname', device, 'ip', 'daddr', '169.254.169.254', 'tcp', 'dport', '80']
  run(
    'nft',
    'add',
    'rule',
    'ip',
    `${device}-imds`,
    'pre',
    ...toService,
    'dnat',
    'to',
    `${gateway}:${metadataPort}`,
  )

  // etcd is unreachable, as it would be from outside a private network.
  run('nft', 'add', 'chain', 'ip', `${device}-imds`, 'out', '{ type filter hook output priority 0; }')
  const toEtcd = ['ip', 'daddr', cidr, 'tcp', 'dport', '{ 2379, 4002 }']
  run('nft', 'add', 'rule', 'ip', `${device}-imds`, 'out', ...toEtcd, 'reject')

  const credentials = async () => ({ accessKeyId: 'operator', secretAccessKey: 'secret' })
  const client = awsClient({
    region,
    credentials,
    endpoint: moto.endpoint,
    timeoutMs: 60_000,
    patienceMs: 60_000,
  })
  const call: Bed['call'] = async (service, action, parameters = {}) => {
    const body = formEncode({ Action: action, Version: versions[service], ...parameters })
    const headers = { 'content-type': 'application/x-www-form-urlencoded' }
    const { status, text } = await client({ service, method: 'POST', path: '/', headers, body })
    if (status !== 200) throw new Error(`${action}: ${status} ${text.slice(0, 500)}`)
    return parseXml(text).children.at(-1) as Xml
  }
  const vpc = textAt(await call('ec2', 'CreateVpc', { CidrBlock: cidr }), 'vpc/vpcId')
  const inNetwork = cidr.replace(/0\/24$/, '')
  const [subnet = ''] = await Promise.all(
    zones.map(async (zone, index) => {
      const inZone = { VpcId: vpc, CidrBlock: `${inNetwork}${64 * index}/26`, AvailabilityZone: zone }
      return textAt(await call('ec2', 'CreateSubnet', inZone), 'subnet/subnetId')
    }),
  )

  await client({ service: 's3', method: 'PUT', path: `/${storePlace.bucket}` })
  const files = bucketFiles(client, region, storePlace)
  const upload = async (path: string) => {
    const sha256 = await sha256OfFile(path)
    await files.upload({ path, sha256 })
    return sha256
  }
  for (const program of [assets.nodeBinary, agent.path]) await upload(program)
  const archive = bare ? await upload(await machineArchive(assets, cache)) : 'f'.repeat(64)
  await files.nameArchive(archiveName(kubernetesVersion, resolved.versions.architecture), archive)

  async function boot(instance: Xml): Promise<void> {
    const id = textAt(instance, 'instanceId')
    const address = textAt(instance, 'privateIpAddress')
    if (!address.startsWith(inNetwork))
      throw new Error(`${id} has the address ${address}, outside of ${cidr}`)
    const zone = textAt(instance, 'placement/availabilityZone')
    const asked = { InstanceId: id, Attribute: 'userData' }
    const encoded = textAt(await call('ec2', 'DescribeInstanceAttribute', asked), 'userData/value')
    const userData = Buffer.from(encoded, 'base64').toString()
    const told = {
      id,
      address,
      zone,
      userData,
      sshKeys: () => moto.sshKeys(id),
      isEnding: () => ending.has(id),
    }
    starting.set(address, told)
    const machine: LocalMachine = {
      id,
      address,
      zone,
      cluster: cluster.name,
      group: '',
      role: readUserData(userData)?.role ?? 'node',
      state: 'running',
      bootedAt: new Date().toISOString(),
      device: `${home.prefix}-${id.slice(-5)}`,
    }
    const { upper, containerd } = machineFolders(home, cluster.name, id)
    if (bare) mkdirSync(containerd, { recursive: true })
    layImage(upper, imageLayer(assets.machineRoot, home.cache), { gateway, endpoint: frontUrl, bare })
    machine.process = await startMachine(home, machine, {}, assets)
    booted.set(id, { machine, instance: told, volumes: new Set() })
  }

  const volumeFile = (volumeId: string): string => join(home.dir, `${volumeId}.img`)

  /** As Nitro instances show it. */
  async function plug({ machine, volumes }: Booted, volume: Xml): Promise<void> {
    const id = textAt(volume, 'volumeId')
    const file = volumeFile(id)
    if (!existsSync(file)) {
      writeFileSync(file, '')
      truncateSync(file, Number(textAt(volume, 'size')) * 1024 ** 3)
    }
    const loop = await ensureLoop(file)
    const devices = `/proc/${await initPid(machine)}/root/dev`
    volumes.add(id)
    const name = `nvme${volumes.size}n1`
    run('mknod', '--mode=0600', join(devices, name), 'b', `${loop.major}`, `${loop.minor}`)
    mkdirSync(join(devices, 'disk/by-id'), { recursive: true })
    const link = `nvme-Amazon_Elastic_Block_Store_${id.replace('-', '')}`
    symlinkSync(`../../${name}`, join(devices, 'disk/by-id', link))
  }

  async function end({ machine, instance, volumes }: Booted): Promise<void> {
    await killMachine(home, machine)
    for (const id of volumes) await freeLoop(volumeFile(id), 5_000)
    booted.delete(machine.id)
    starting.delete(instance.address)
    await removeMachine(home, machine)
  }

  /** As EC2 resets an instance that does not shut down, but without the minutes before. */
  async function reboot({ machine, volumes }: Booted): Promise<void> {
    await killMachine(home, machine)
    volumes.clear()
    machine.process = await startMachine(home, machine, {}, assets)
  }

  async function follow(): Promise<void> {
    const described = await call('ec2', 'DescribeInstances')
    const instances = elementsAt(described, 'reservationSet/item/instancesSet/item')
    const running = instances.filter((one) => textAt(one, 'instanceState/name') === 'running')
    for (const one of [...booted.values()])
      if (!running.some((instance) => textAt(instance, 'instanceId') === one.machine.id)) await end(one)
    for (const one of booted.values()) if (rebooting.delete(one.machine.id)) await reboot(one)
    for (const instance of running) if (!booted.has(textAt(instance, 'instanceId'))) await boot(instance)
    for (const volume of elementsAt(await call('ec2', 'DescribeVolumes'), 'volumeSet/item')) {
      const holder = booted.get(textAt(volume, 'attachmentSet/item/instanceId'))
      const isRoot = textAt(volume, 'attachmentSet/item/device').match(/^\/dev\/(sda1|xvda)$/)
      if (holder && !isRoot && !holder.volumes.has(textAt(volume, 'volumeId'))) await plug(holder, volume)
    }
  }

  let stopped = false
  let trouble: unknown
  const following = (async () => {
    while (!stopped) {
      await follow().catch((error: unknown) => {
        trouble = error
      })
      await sleep(1_000)
    }
  })()

  return {
    moto,
    assets,
    env: {
      AWS_ENDPOINT_URL: moto.endpoint,
      AWS_ACCESS_KEY_ID: 'operator',
      AWS_SECRET_ACCESS_KEY: 'secret',
      AWS_REGION: region,
    },
    front,
    client,
    region,
    zones,
    endpoint: { address: gateway, port: apiserverPort },
    call,
    vpc,
    subnet,
    machines,
    consoleOf(id) {
      const { upper, console } = machineFolders(home, cluster.name, id)
      const texts = [console, join(upper, 'var/log/user-data.log')].filter((path) => existsSync(path))
      return [`${trouble ?? ''}`, ...texts.map((path) => readFileSync(path, 'utf8').slice(-3_000))].join('\n')
    },
    async addInstance(beside, { isBare }) {
      const described = await call('ec2', 'DescribeInstances', { 'InstanceId.1': beside })
      const at = 'reservationSet/item/instancesSet/item'
      const tags = elementsAt(described, `${at}/tagSet/item`)
        .filter((tag) => !textAt(tag, 'key').startsWith('aws:'))
        .flatMap((tag, index) => [
          [`TagSpecification.1.Tag.${index + 1}.Key`, textAt(tag, 'key')],
          [`TagSpecification.1.Tag.${index + 1}.Value`, textAt(tag, 'value')],
        ])
      const UserData = Buffer.from(booted.get(beside)?.instance.userData ?? '').toString('base64')
      const same = { UserData, 'TagSpecification.1.ResourceType': 'instance', ...Object.fromEntries(tags) }
      const place = {
        ImageId: textAt(described, `${at}/imageId`),
        SubnetId: textAt(described, `${at}/subnetId`),
      }
      const made = await call('ec2', 'RunInstances', {
        MinCount: '1',
        MaxCount: '1',
        ...place,
        ...(isBare ? {} : same),
      })
      return textAt(made, 'instancesSet/item/instanceId')
    },
    endByGroup: (id) => void ending.add(id),
    async stop() {
      stopped = true
      await following
      for (const one of [...booted.values()]) await end(one)
      front.server.close()
      metadata.close()
      entrance.close()
      balancer.close()
      await moto.stop()
      run('nft', 'delete', 'table', 'ip', `${device}-imds`)
      await deleteNetwork(home, cluster)
      rmSync(home.dir, { recursive: true, force: true })
    },
  }
}

const run = (file: string, ...words: string[]): string => execFileSync(file, words, { encoding: 'utf8' })
