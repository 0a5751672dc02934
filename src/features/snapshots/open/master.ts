import { stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { etcdToolsFolder } from '../../../agent/command.ts'
import { HoldfastError, messageOf } from '../../../base/errors.ts'
import type { Host } from '../../../base/exec/host.ts'
import { forwardPort, type ProgramFor, relayThrough } from '../../../base/exec/relay.ts'
import { timeLimitMs } from '../../../base/time-limit.ts'
import type { Cloud } from '../../../clouds/cloud.ts'
import { isComponent } from '../../../control-plane/kubeadm/agent/master/static-pods.ts'
import { stateFolder } from '../../../control-plane/kubeadm/host/paths.ts'
import { describeLack, readRoom } from '../../../control-plane/kubeadm/manifests/disk-room.ts'
import { idleMs, type Server, servers } from './folder.ts'
import type { ScratchHost } from './scratch-host.ts'

const parent = `${stateFolder}/open`
const unitOf = (id: string): string => `holdfast-open-${id}`

/** The master's own control plane has priority. */
const limits = ['MemoryMax=25%', 'OOMScoreAdjust=1000', 'CPUWeight=20', 'IOSchedulingClass=idle']
const everyUnit = [...limits, 'PrivateNetwork=yes', 'KillSignal=SIGKILL']

/**
 * The servers are transient systemd units that run the master's own binaries. They share a network namespace with only
 * a loopback interface. A timer stops them, even if this workstation goes away. A reboot ends the timer, so the next
 * boot removes their data.
 */
export async function onMaster(cloud: Cloud, master: string, id: string): Promise<ScratchHost> {
  const host = await cloud.host(master)
  const [folder, unit] = [`${parent}/${id}`, unitOf(id)]
  function inUnit(
    name: string,
    options: readonly string[],
    command: readonly string[],
  ): [string, ...string[]] {
    const own = [`WorkingDirectory=${folder}`, `StandardOutput=append:${folder}/${name}.log`]
    const properties = [...everyUnit, ...own].map((one) => `--property=${one}`)
    // systemd would resolve the binary's path to one that only exists inside its container. `nice` does not.
    return [
      'systemd-run',
      '--quiet',
      '--collect',
      `--unit=${unit}-${name}`,
      ...properties,
      ...options,
      'nice',
      ...command,
    ]
  }
  async function pidOf(server: Server): Promise<number> {
    const { stdout } = await host.run([
      'systemctl',
      'show',
      '--value',
      '--property=MainPID',
      `${unit}-${server}`,
    ])
    return Number(stdout)
  }
  const inNetwork: ProgramFor = async (words) =>
    cloud.terminal(master, ['nsenter', '--net', `--target=${await pidOf('etcd')}`, ...words])
  const forward = (port: number) => forwardPort(() => relayThrough(inNetwork, '127.0.0.1', port))
  return {
    master,
    host,
    folder,
    async restore(file) {
      const { size } = await stat(file)
      await createFolder(host, id, size)
      await host.upload(file, `${folder}/snapshot.db`)
      const restoring = [
        await runningBinary(host, 'etcdutl'),
        'snapshot',
        'restore',
        'snapshot.db',
        '--data-dir=etcd',
      ]
      const failure = await host
        .run(inUnit('restore', ['--wait'], restoring), { timeoutMs: timeLimitMs(size) })
        .then(
          () => undefined,
          async (error: unknown) =>
            `${await host.readFile(`${folder}/restore.log`).catch(() => '')}\n${messageOf(error)}`,
        )
      await host.run(['rm', '-f', `${folder}/snapshot.db`])
      return failure
    },
    freePorts: async () => ({ etcdPort: 12379, apiPort: 16443 }),
    async kubernetesVersions() {
      const { stdout } = await host.run([await runningBinary(host, 'kube-apiserver'), '--version'])
      return /\d+\.\d+\.\d+/.exec(stdout) ?? []
    },
    async startEtcd(flags) {
      await host.run(inUnit('etcd', [], [await runningBinary(host, 'etcd'), ...flags]))
    },
    async startApiserver(flags) {
      const network = `--property=JoinsNamespaceOf=${unit}-etcd.service`
      await host.run(inUnit('apiserver', [network], [await runningBinary(host, 'kube-apiserver'), ...flags]))
    },
    runs: async (server) => (await pidOf(server)) > 0,
    async forward({ etcdPort, apiPort }) {
      const [etcd, api] = await Promise.all([forward(etcdPort), forward(apiPort)])
      return {
        etcdPort: etcd.port,
        apiPort: api.port,
        close() {
          etcd.close()
          api.close()
        },
      }
    },
    timer: {
      reset: async () => void (await host.run(['systemctl', 'restart', `${unit}.timer`])),
      expire: () => remove(host, id),
    },
  }
}

const servicesOf = (id: string): string[] =>
  ['restore', ...servers].map((name) => `${unitOf(id)}-${name}.service`)
/** systemd-tmpfiles applies it at boot, before any service starts. It needs no agent. */
const bootRuleOf = (id: string): string => `/etc/tmpfiles.d/${unitOf(id)}.conf`
const deletion = (id: string) => ['rm', '-rf', `${parent}/${id}`, bootRuleOf(id)] as const

async function remove(host: Host, id: string): Promise<void> {
  // This fails for units that are not running.
  await host.run(['systemctl', 'stop', `${unitOf(id)}.timer`, ...servicesOf(id)]).catch(() => {})
  await host.run(deletion(id))
}

/** Also removes directories that an earlier release left behind at a reboot. @throws HoldfastError `snapshot-not-opened` */
async function createFolder(host: Host, id: string, sizeBytes: number): Promise<void> {
  await host.run(['install', '-d', '-m', '700', parent])
  const folders = (await host.run(['ls', parent])).stdout.split('\n')
  const timers = (await host.run(['systemctl', 'list-units', '--full', `${unitOf('*')}.timer`])).stdout
  for (const other of folders)
    if (/^[\da-f]+$/.test(other) && !timers.includes(unitOf(other))) await remove(host, other)
  await remove(host, id)
  const room = await readRoom(host, parent)
  if (room.bytes < 2 * sizeBytes)
    throw new HoldfastError(
      'snapshot-not-opened',
      `This snapshot cannot be loaded on ${host.name}: ${describeLack(parent, room)}`,
      { remedy: 'Specify another master with --on, or load the snapshot on a Linux workstation.' },
    )
  const timer = [`--unit=${unitOf(id)}`, `--on-active=${idleMs}ms`, '--timer-property=AccuracySec=1s']
  // Not a script, because a systemd reload garbles `$` and `;` in a transient unit.
  const stopping = `--property=ExecStartPre=-systemctl stop ${servicesOf(id).join(' ')}`
  await host.run(['systemd-run', '--quiet', '--collect', ...timer, stopping, ...deletion(id)])
  await host.writeFile(bootRuleOf(id), `R! ${parent}/*\nr! ${bootRuleOf(id)}\n`, { mode: 0o644 })
  // The rule must survive any power loss that the data survives.
  await host.run(['sync', bootRuleOf(id), dirname(bootRuleOf(id))])
  await host.run(['install', '-d', '-m', '700', `${parent}/${id}`])
}

type Component = 'etcd' | 'kube-apiserver'

/** Ignores errors, because a process may exit while it is being read. */
const listing =
  'cd /proc; grep -saHE "etcd|kube-apiserver|pod|^Uid:" [0-9]*/cmdline [0-9]*/cgroup [0-9]*/status || true'

/** Finds a static pod's process in the output of `listing`. Pure. */
export function pidIn(listed: string, component: Component): string | undefined {
  const files = new Map<string, string>()
  for (const [, file = '', line] of listed.matchAll(/(?<=^|\n)(\d+\/\w+):([^\n]*)/g))
    files.set(file, `${files.get(file) ?? ''}${line}\n`)
  const textOf = (pid: string, name: string): string => files.get(`${pid}/${name}`) ?? ''
  return [...files.keys()]
    .map((file) => file.replace(/\/.*/, ''))
    .find((pid) =>
      isComponent(component, {
        words: textOf(pid, 'cmdline').split('\0'),
        cgroup: textOf(pid, 'cgroup'),
        status: textOf(pid, 'status'),
      }),
    )
}

/**
 * The path to a control plane binary on a master. They exist only in images, so it goes through a running container.
 * @throws HoldfastError `snapshot-not-opened`
 */
async function runningBinary(host: Host, name: Component | 'etcdutl'): Promise<string> {
  const component = name === 'etcdutl' ? 'etcd' : name
  const pid = pidIn((await host.run(['sh', '-c', listing])).stdout, component)
  if (pid === undefined)
    throw new HoldfastError('snapshot-not-opened', `${component} is not running on ${host.name}`, {
      remedy: 'Specify another master with --on, or load the snapshot on a Linux workstation.',
    })
  if (name !== 'etcdutl') return `/proc/${pid}/exe`
  const programs = `/proc/${pid}/root/usr/local/bin`
  // Kubernetes etcd images before 3.6.5 have no etcdutl. Holdfast provides it for 3.6; in 3.5, etcdctl can restore.
  for (const path of [`${programs}/etcdutl`, `${etcdToolsFolder}/etcdutl`])
    if (await host.run(['test', '-x', path]).catch(() => undefined)) return path
  return `${programs}/etcdctl`
}
