import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import {
  closeSync,
  existsSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readFileSync,
  symlinkSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import type { MachineAssets } from '../../src/assets/machine-assets.ts'
import type { Home } from '../../src/base/system/home.ts'
import { readUserData } from '../../src/clouds/aws/user-data.ts'
import { machineFolders } from '../../src/clouds/local/machine/folder.ts'
import { initPid, killMachine, removeMachine, startMachine } from '../../src/clouds/local/machine/machine.ts'
import { ensureLoop, freeLoop } from '../../src/clouds/local/machine/volume-loop.ts'
import type { LocalMachine } from '../../src/clouds/local/types.ts'
import type { Facts, InstanceFacts, VolumeFacts } from './facts.ts'
import { type Image, layImage } from './machine-image.ts'
import { nftablesOf } from './security-groups.ts'

interface Booted {
  machine: LocalMachine
  volumes: Set<string>
  rules: string
}

/** A machine of the local cloud for each instance that has user data. */
export interface Instances {
  machines(): LocalMachine[]
  /** Boots and ends machines, plugs in their volumes and enforces their security groups. */
  follow(facts: Facts): Promise<void>
  /** At the next `follow`, as EC2 resets an instance that does not shut down, but without the minutes before. */
  reboot(id: string): void
  consoleOf(id: string): string
  endAll(): Promise<void>
}

const mib = 1024 ** 2

export function instancesOn(home: Home, cluster: string, assets: MachineAssets, image: Image): Instances {
  const booted = new Map<string, Booted>()
  const rebooting = new Set<string>()
  const volumeFile = (volumeId: string): string => join(home.dir, `${volumeId}.img`)

  async function boot({ id, address, zone, userData }: InstanceFacts, facts: Facts): Promise<void> {
    const machine: LocalMachine = {
      id,
      address,
      zone,
      cluster,
      group: '',
      role: readUserData(Buffer.from(userData, 'base64').toString())?.role ?? 'node',
      state: 'running',
      bootedAt: new Date().toISOString(),
      device: `${home.prefix}-${id.slice(-5)}`,
    }
    const { upper, containerd } = machineFolders(home, cluster, id)
    if (image.isBare) mkdirSync(containerd, { recursive: true })
    layImage(
      upper,
      image,
      facts.balancers.filter(({ isPublic }) => !isPublic).map(({ name }) => name),
    )
    machine.process = await startMachine(home, machine, {}, assets)
    booted.set(id, { machine, volumes: new Set(), rules: '' })
  }

  /** As Nitro instances show it. */
  async function plug({ machine, volumes }: Booted, { id, sizeGib }: VolumeFacts): Promise<void> {
    const file = volumeFile(id)
    if (!existsSync(file)) writeNoise(file, sizeGib * 1024 * mib)
    const loop = await ensureLoop(file)
    const devices = `/proc/${await initPid(machine)}/root/dev`
    volumes.add(id)
    const name = `nvme${volumes.size}n1`
    execFileSync('mknod', ['--mode=0600', join(devices, name), 'b', `${loop.major}`, `${loop.minor}`])
    mkdirSync(join(devices, 'disk/by-id'), { recursive: true })
    const link = `nvme-Amazon_Elastic_Block_Store_${id.replace('-', '')}`
    symlinkSync(`../../${name}`, join(devices, 'disk/by-id', link))
  }

  async function guard(facts: Facts): Promise<void> {
    for (const { id, securityGroups } of facts.instances) {
      const one = booted.get(id)
      const rules = nftablesOf(facts, securityGroups, image.gateway)
      if (!one || one.rules === rules) continue
      // This host's own nft may crash on the sets of a newer one.
      const nft = [join(image.nft, 'ld.so'), '--library-path', image.nft, join(image.nft, 'nft'), '-f', '-']
      execFileSync('nsenter', [`--target=${await initPid(one.machine)}`, '--net', ...nft], { input: rules })
      one.rules = rules
    }
  }

  async function end({ machine, volumes }: Booted): Promise<void> {
    await killMachine(home, machine)
    for (const id of volumes) await freeLoop(volumeFile(id), 5_000)
    booted.delete(machine.id)
    await removeMachine(home, machine)
  }

  async function restart({ machine }: Booted): Promise<void> {
    await killMachine(home, machine)
    machine.process = await startMachine(home, machine, {}, assets)
    booted.set(machine.id, { machine, volumes: new Set(), rules: '' })
  }

  return {
    machines: () => [...booted.values()].map(({ machine }) => machine),
    async follow(facts) {
      for (const [id, one] of booted) {
        if (!facts.instances.some((instance) => instance.id === id)) await end(one)
        else if (rebooting.delete(id)) await restart(one)
      }
      for (const instance of facts.instances)
        if (instance.userData && !booted.has(instance.id)) await boot(instance, facts)
      await guard(facts)
      for (const volume of facts.volumes) {
        const holder = booted.get(volume.instance)
        if (holder && !/^\/dev\/(sda1|xvda)$/.test(volume.device) && !holder.volumes.has(volume.id))
          await plug(holder, volume)
      }
    },
    reboot: (id) => void rebooting.add(id),
    consoleOf(id) {
      const { upper, console } = machineFolders(home, cluster, id)
      const texts = [console, join(upper, 'var/log/cloud-init-output.log')].filter((path) => existsSync(path))
      return texts.map((path) => readFileSync(path, 'utf8').slice(-3_000)).join('\n')
    },
    async endAll() {
      for (const one of booted.values()) await end(one)
    },
  }
}

/** A new encrypted volume reads as random bytes. Here they are only where programs look for signatures. */
function writeNoise(file: string, sizeBytes: number): void {
  const handle = openSync(file, 'w')
  ftruncateSync(handle, sizeBytes)
  for (const at of [0, sizeBytes - 4 * mib]) writeSync(handle, randomBytes(4 * mib), 0, 4 * mib, at)
  closeSync(handle)
}
