import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, afterEach, beforeAll, expect } from 'vitest'
import { makeFolder } from '../../../src/base/system/files.ts'
import type { Home } from '../../../src/base/system/home.ts'
import { initPid } from '../../../src/clouds/local/machine/machine.ts'
import type { CheckResult } from '../../../src/control-plane/checks/check.ts'
import { sh } from './administrator.ts'
import { get, type KubeList, type Target } from './client.ts'
import { isNearStall, watchDisk } from './disk.ts'
import { followAt, type OnLine, runAt } from './operator.ts'
import { beyondHandOver, beyondOverload } from './overload.ts'
import { sharedComputer, sharedHostsFolder } from './place.ts'
import { watchProcessors } from './processors.ts'
import type { HostKind } from './ssh-host-root.ts'
import { findHosts, hostsHome, restartHost, startHosts, stopHosts, type TestHost } from './ssh-hosts.ts'
import { defined, eventually } from './wait.ts'
import { describeRun, startWriter, timeOf } from './writer.ts'

const lastWords = `{
journalctl --no-pager --lines=15 --unit='holdfast-*'; journalctl --no-pager --lines=6 --unit=kubelet
tail -n 3 /var/log/pods/kube-system_etcd*/*/*.log /var/log/pods/kube-system_kube-apiserver*/*/*.log
} 2>&1 | cut -c 1-330`

/**
 * Plain hosts called `host-a` and so on, and an operator's computer.
 * @param isShared they outlive the file, and the next one in its area finds them
 */
export function hostBed(letters: string, kind?: HostKind, { isShared = false } = {}) {
  const folders: string[] = []
  const newFolder = async (): Promise<string> => {
    const folder = await mkdtemp(join(tmpdir(), 'hf-hosts-'))
    folders.push(folder)
    // For scripts/clean-leftovers.ts.
    await writeFile(join(folder, 'owner'), String(process.pid))
    return folder
  }
  const bed = {
    home: undefined as unknown as Home,
    hosts: [] as TestHost[],
    computer: '',
    /** For the operator's commands. */
    env: {} as Record<string, string>,
    newFolder,
    host: (letter: string): TestHost =>
      defined(
        bed.hosts.find(({ name }) => name === `host-${letter}`),
        letter,
      ),
    /** Another address on the hosts' bridge. */
    address: (last: number): string => bed.host('a').address.replace(/\d+$/, String(last)),
    start: (words: readonly string[], onLine?: OnLine) =>
      runAt(bed.computer, words, { onLine, env: bed.env }),
    /** @returns its standard output */
    async run(words: readonly string[]): Promise<string> {
      const { code, out, said } = await bed.start(words)
      expect(code, said).toBe(0)
      return out
    },
    /** Validates `shop` while it is only adopted. It must lack nothing but a backup. */
    async validateAdopted(...flags: string[]): Promise<CheckResult[]> {
      const { out, said } = await bed.start(['validate', 'cluster', 'shop', '--output=json', ...flags])
      const { checks }: { checks: CheckResult[] } = JSON.parse(out)
      expect(
        checks.filter(({ ok }) => !ok).map(({ name }) => name),
        said + out,
      ).toEqual(['backups'])
      return checks
    },
    /** Writes the spec of a cluster named `farm`. @returns the file's path */
    async declare(spec: object): Promise<string> {
      const file = join(bed.computer, 'farm.yaml')
      const cluster = { apiVersion: 'holdfast.dev/v1', kind: 'Cluster', metadata: { name: 'farm' }, spec }
      await writeFile(file, JSON.stringify(cluster))
      return file
    },
    /** Kills the command as soon as it reports this. */
    async killAt(words: readonly string[], text: string): Promise<void> {
      const { code, said } = await followAt(
        bed.computer,
        words,
        (line, kill) => line.includes(text) && kill(),
        bed.env,
      )
      expect(code, said).toBeNull()
    },
    /** New hosts at the same addresses, which accept the same key. */
    async replaceHosts(others: string): Promise<void> {
      await stopHosts(bed.home)
      bed.hosts = await startHosts({ names: [...others].map((letter) => `host-${letter}`), home: bed.home })
    },
    adoption: (letter = 'a'): string[] => [
      ...['host', 'adopt', `admin@${bed.host(letter).address}`, '--name=shop', '--accept-new-host-keys'],
      `--identity=${bed.host(letter).ssh.identityFile}`,
    ],
  }
  beforeAll(async () => {
    if (isShared) for (const folder of [sharedHostsFolder, sharedComputer]) makeFolder(folder)
    bed.home = hostsHome(isShared ? sharedHostsFolder : await newFolder())
    bed.computer = isShared ? sharedComputer : await newFolder()
    bed.hosts = await findHosts(bed.home)
    const names = [...letters].map((letter) => `host-${letter}`)
    if (bed.hosts.length === 0) bed.hosts = await startHosts({ names, home: bed.home, kind })
  })
  afterEach(async ({ task }) => {
    if (task.result?.state !== 'fail') return
    for (const { name, host } of bed.hosts) {
      const { stdout = '' } = (await host.run(['sh', '-c', lastWords]).catch(() => undefined)) ?? {}
      console.log(`${name}:\n${stdout}`)
    }
  })
  afterAll(async () => {
    if (bed.home && !isShared) await stopHosts(bed.home)
    for (const folder of folders) await rm(folder, { recursive: true, force: true })
  })
  return bed
}

/** A test host ends when it reboots, so this starts it again, as its firmware would. @returns the hosts that it started */
export function bootAgain(bed: ReturnType<typeof hostBed>): string[] {
  const reboots: string[] = []
  let isOver = false
  let firmware: Promise<unknown> | undefined
  async function watch(one: TestHost): Promise<void> {
    while (!isOver) {
      await sleep(500)
      if (await initPid(one.machine)) continue
      reboots.push(one.name)
      await restartHost(bed.home, one).catch((error) => console.log(`${one.name} does not boot: ${error}`))
    }
  }
  beforeAll(() => {
    firmware = Promise.all(bed.hosts.map(watch))
  })
  afterAll(async () => {
    isOver = true
    await firmware
  })
  return reboots
}

export const convertTo = (letters: string): string[] => [
  ...['host', 'convert', 'shop', '--yes'],
  `--masters=${[...letters].map((letter) => `host-${letter}`).join()}`,
]

/** On a starved host, answers take seconds. A request that is refused or dropped still fails. */
const restartKubeletAfterMs = 20_000
const longestPauseMs = 3_000

/**
 * Writes until the returned function is called. Only while this host's processors or disk hold the machines up may
 * writes pause. Requests may fail at a hand-over of etcd's lead.
 * @param excusesOverload also excuses requests that run out of time meanwhile, for `npm test`
 */
export async function watchForOutage(
  target: Target,
  { excusesOverload = false } = {},
): Promise<() => Promise<void>> {
  const [writer, endDisk, endProcessors] = [
    await startWriter(target, restartKubeletAfterMs),
    await watchDisk(),
    watchProcessors(),
  ]
  return async () => {
    const [writes, stalls, wasSaturated] = [await writer.stop(), await endDisk(), endProcessors()]
    console.log(
      expect.getState().currentTestName,
      JSON.stringify({ ...writes, slowAtMs: writes.slowAtMs.length }),
    )
    expect(writes.lost).toEqual([])
    const wasHeldUp = (fromMs: number, toMs: number) =>
      wasSaturated(fromMs, toMs) || isNearStall(fromMs, stalls)
    const counted = beyondHandOver(excusesOverload ? beyondOverload(writes, wasHeldUp) : writes.runs)
    const evidence = [
      ...counted.map((run) => `${describeRun(run)}; overloaded: ${wasHeldUp(run.fromMs, run.toMs + 1_000)}`),
      `${writes.runs.length - counted.length} more runs were excused`,
      `the last slow writes: ${writes.slowAtMs.slice(-3).map(timeOf)}`,
      `it ended at ${timeOf(Date.now())}`,
      `the disk stalled at: ${stalls.map(({ fromMs }) => timeOf(fromMs))}`,
    ]
    expect(counted, evidence.join('; ')).toEqual([])
    const long = writes.pauses.filter(({ fromMs, toMs }) => toMs - fromMs > longestPauseMs)
    expect(long.filter(({ fromMs, toMs }) => !wasHeldUp(fromMs, toMs))).toEqual([])
  }
}

/** A node stays Ready for a while after its kubelet has lost the API. Only its lease shows that it reports now. */
export async function expectReporting(target: Target): Promise<void> {
  type Lease = { metadata: { name: string }; spec: { renewTime: string } }
  const since = Date.now()
  await eventually('every kubelet reports', 180_000, async () => {
    const { items } = await get<KubeList<Lease>>(
      target,
      '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases',
    )
    expect(
      items.filter(({ spec }) => Date.parse(spec.renewTime) < since).map(({ metadata }) => metadata.name),
    ).toEqual([])
  })
}

/** What `host reset` keeps on a former master: etcd's old data, and backups. */
export async function expectOnlyDataLeft(host: TestHost): Promise<void> {
  const others = '! -path "*/etcd-2*" ! -path "*/etcd-backups/*"'
  expect(await sh(host, `find /etc/kubernetes /var/lib/holdfast -type f ${others} 2>/dev/null || :`)).toBe('')
  await sh(host, 'ls -d /var/lib/holdfast/etcd-2*/member/wal')
}
