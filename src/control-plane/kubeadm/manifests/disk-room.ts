import { type Host, HostCommandError } from '../../../base/exec/host.ts'
import { isObject } from '../../../base/shape.ts'
import { parseQuantity } from '../../../kube/api/quantity.ts'
import { flagsOf } from '../../../kube/kubeadm/static-pod.ts'
import { kubeletPaths } from '../host/paths.ts'
import { type KubeletConfig, parseKubeletConfig } from './kubelet-config.ts'

/** How much Holdfast may write to a node's disk. */
export interface Room {
  bytes: number
  /** The eviction threshold that limits it, such as `imagefs.available<15%`. Otherwise the disk's size does. */
  threshold?: string
}

/** How a kubelet was started. */
export interface KubeletStart {
  flags: Readonly<Record<string, string>>
  /** Its configuration file, and then its drop-ins. */
  configs: readonly KubeletConfig[]
}

type Signal = 'nodefs.available' | 'imagefs.available'
type Threshold = readonly [signal: string, amount: string]

/** From Kubernetes' pkg/kubelet/eviction/defaults_linux.go. */
const defaultThresholds = { 'nodefs.available': '10%', 'imagefs.available': '15%' }
const imageFolders = ['/var/lib/containerd', '/var/lib/containers', '/var/lib/docker']
/** etcd stops if it cannot allocate its next log segment of 64 MB. This leaves it several, and room for its database. */
const reservedBytes = (totalBytes: number): number => Math.min(512e6, totalBytes / 8)

/** The hard and soft eviction thresholds, merged as in Kubernetes' cmd/kubelet/app/server.go. Pure. */
export function evictionThresholds({ flags, configs: [main = {}, ...dropIns] }: KubeletStart): Threshold[] {
  const hasDefaults = !isObject(main.evictionHard) || main.mergeDefaultEvictionSettings === true
  const merged = (field: string, flag: string, defaults: object): Threshold[] =>
    flags[flag]?.split(',').map((one): Threshold => {
      const [signal = '', amount = ''] = one.split('<')
      return [signal.trim(), amount.trim()]
    }) ?? Object.entries(Object.assign({}, defaults, ...[main, ...dropIns].map((config) => config[field])))
  return [
    ...merged('evictionHard', 'eviction-hard', hasDefaults ? defaultThresholds : {}),
    ...merged('evictionSoft', 'eviction-soft', {}),
  ].filter(([, amount]) => amount !== '100%')
}

/** A threshold that the disk has already crossed is no limit, because writing more does not change it. Pure. */
export function roomOn(
  { totalBytes, freeBytes }: Record<'totalBytes' | 'freeBytes', number>,
  thresholds: readonly Threshold[],
): Room {
  const bytesOf = (amount: string): number =>
    /%$/.test(amount) ? (Number.parseFloat(amount) * totalBytes) / 100 : parseQuantity(amount)
  const ahead = thresholds
    .map(([signal, amount]) => ({ bytes: freeBytes - bytesOf(amount), threshold: `${signal}<${amount}` }))
    .filter(({ bytes }) => bytes >= 0)
  return ahead.reduce<Room>((least, one) => (one.bytes < least.bytes ? one : least), {
    bytes: freeBytes - reservedBytes(totalBytes),
  })
}

/** What can be written to an existing directory without filling its disk, or making kubelet evict pods. */
export async function readRoom(host: Host, folder: string): Promise<Room> {
  const { stdout } = await host.run(['stat', '--file-system', '--format=%S %b %a', folder])
  const [blockBytes = 0, blocks = 0, available = 0] = stdout.split(' ').map(Number)
  const start = await readKubeletStart(host)
  const watched = await signalsOf(host, folder, start.flags['root-dir'])
  return roomOn(
    { totalBytes: blocks * blockBytes, freeBytes: available * blockBytes },
    evictionThresholds(start).filter(([signal]) => watched.includes(signal as Signal)),
  )
}

export const describeLack = (folder: string, { threshold }: Room): string =>
  threshold
    ? `the disk holding ${folder} would cross kubelet's eviction threshold ${threshold}`
    : `the disk holding ${folder} is full`

/** Empty if the command fails, as it does for a missing file or a kubelet that is not running. */
const outputOf = (host: Host, ...command: [string, ...string[]]): Promise<string> =>
  host.run(command).then(
    ({ stdout }) => stdout.trim(),
    (error: unknown) => (error instanceof HostCommandError ? '' : Promise.reject(error)),
  )

async function readKubeletStart(host: Host): Promise<KubeletStart> {
  const pid = await outputOf(host, 'systemctl', 'show', '--property=MainPID', '--value', 'kubelet')
  const args = Number(pid) > 0 ? (await outputOf(host, 'cat', `/proc/${pid}/cmdline`)).split('\0') : []
  const flags = Object.fromEntries(flagsOf({ args }).map(({ name, value }) => [name, value]))
  const { config = kubeletPaths.config, 'config-dir': folder } = flags
  const dropIns = folder ? await outputOf(host, 'find', '-L', folder, '-name', '*.conf') : ''
  const files = [config, ...dropIns.split('\n').filter(Boolean).sort()]
  const texts = await Promise.all(files.map((file) => outputOf(host, 'cat', file)))
  return { flags, configs: texts.map((text) => parseKubeletConfig(text) ?? {}) }
}

/** The eviction signals that measure this directory's disk. */
async function signalsOf(host: Host, folder: string, kubeletFolder = '/var/lib/kubelet'): Promise<Signal[]> {
  const deviceOf = (path: string): Promise<string> => outputOf(host, 'stat', '-L', '--format=%d', path)
  const [own, node, ...images] = await Promise.all([folder, kubeletFolder, ...imageFolders].map(deviceOf))
  const hasImages = images.some(Boolean) ? images.includes(own ?? '') : own === node
  return [
    ...(own === node ? (['nodefs.available'] as const) : []),
    ...(hasImages ? (['imagefs.available'] as const) : []),
  ]
}
