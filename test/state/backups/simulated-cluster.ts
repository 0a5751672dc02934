import { Readable } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import { expect, vi } from 'vitest'
import { agentFiles, dispatchTask } from '../../../src/agent/tasks/protocol.ts'
import { componentVersions } from '../../../src/assets/versions.ts'
import { HoldfastError } from '../../../src/base/errors.ts'
import * as checkContext from '../../../src/control-plane/checks/context.ts'
import * as checkRun from '../../../src/control-plane/checks/run.ts'
import * as kube from '../../../src/kube/api/api.ts'
import { readRevisions } from '../../../src/kube/etcd/database.ts'
import { parseMessage } from '../../../src/kube/etcd/protobuf.ts'
import * as etcdView from '../../../src/kube/etcd/view.ts'
import * as comparison from '../../../src/operations/baseline/guard.ts'
import * as restored from '../../../src/operations/baseline/restored.ts'
import { applyCluster } from '../../../src/operations/cluster/apply.ts'
import { createCluster } from '../../../src/operations/cluster/create.ts'
import * as components from '../../../src/operations/components/component.ts'
import type { Operation } from '../../../src/operations/operation.ts'
import { minorOf } from '../../../src/spec/kubernetes-version.ts'
import * as parser from '../../../src/spec/parse.ts'
import type { Backup } from '../../../src/state/backups/backup.ts'
import { ensureSecretsKeys } from '../../../src/state/pki/cluster-pki.ts'
import { genesisFormat } from '../../../src/state/store/etcd-records.ts'
import { keys } from '../../../src/state/store/keys.ts'
import { declare, givePki, type TestOperation, testOperation } from '../../operations/support.ts'
import {
  advance,
  apiOf,
  copiesOn,
  fail,
  type Objects,
  served,
  stampOf,
  stop,
  uuid,
} from './simulated-etcd.ts'
import {
  type Booted,
  certificateFiles,
  fillGroups,
  type Machines,
  mastersOf,
  nodesPath,
  playRound,
  seatOf,
  startAgent,
  trustPath,
} from './simulated-machines.ts'
import { snapshotWith } from './snapshot.ts'
import { take } from './take.ts'

/*
 * Runs Holdfast's own commands against simulated machines. Only what needs a network is replaced: the hosts, the clients
 * of the API and of etcd, and the checks other than those of machines and workers. Restore the mocks afterwards.
 */

export interface SimulatedCluster extends Machines {
  bed: TestOperation
  /** Oldest first, each with what it contains. */
  backups: { backup: Backup; objects: Objects }[]
  /** How many more changes the running command can make. Below zero, it has been killed. */
  changesLeft: number
  kill: AbortController
}

const simulatedChecks = ['machines', 'workers']
/** One key of a snapshot has all of the simulated objects. */
const objectsKey = 'simulated/objects'
const roundsOfWaiting = 3

const { parseDocuments } = parser
const parsed = new Map<string, ReturnType<typeof parseDocuments>>()

/** Commands read the declaration so often that parsing it would take half of the time. */
const parseOnce: typeof parseDocuments = (...input) => {
  const key = JSON.stringify(input)
  if (!parsed.has(key)) parsed.set(key, parseDocuments(...input))
  return parsed.get(key)
}

export async function simulatedCluster(kubernetesVersion: string): Promise<SimulatedCluster> {
  const bed = testOperation()
  const { operation, cloud } = bed
  const { store } = operation
  const cluster = { bed, store, inventory: cloud.inventory, volumes: new Map(), booted: 0, backups: [] }
  replaceCloud(cluster)
  replaceClients(cluster)
  // The simulated machines run no pods.
  const nothing = async () => {}
  vi.spyOn(comparison, 'openGuard').mockReturnValue({
    before: nothing,
    admits: async () => true,
    test: async () => new Map(),
    abandon: nothing,
    finish: nothing,
  })
  vi.spyOn(restored, 'recordRestored').mockResolvedValue({ prepare: nothing, finish: nothing })
  vi.spyOn(parser, 'parseDocuments').mockImplementation(parseOnce)
  await createCluster(operation, declare({ kubernetesVersion, masters: 3, workers: 1 }))
  await givePki(operation)
  await runCommand(cluster, (own) => applyCluster(own, 'try'))
  const founders = [...cluster.volumes.keys()]
  const genesis = { uuid, generation: 1, attempt: 1, phase: 'formed', founders } as const
  await store.put(keys.genesis('try', 'main'), genesisFormat.write(genesis))
  const objects = { '/api/v1/namespaces/kube-system': {}, [trustPath]: { data: {} } }
  const current = { generation: 1, index: 1, voters: founders, objects }
  for (const volume of cluster.volumes.values()) volume.current = current
  for (let round = 0; round < roundsOfWaiting; round++) await playRound(cluster)
  return cluster
}

/**
 * @param changes how many changes to the store, the cloud, a machine or the API it makes before it is killed
 * @returns whether it finished
 */
export async function runCommand(
  cluster: SimulatedCluster,
  command: (operation: Operation) => Promise<unknown>,
  changes = Number.POSITIVE_INFINITY,
): Promise<boolean> {
  Object.assign(cluster, { changesLeft: changes, kill: new AbortController() })
  const store = { ...cluster.store }
  for (const method of ['put', 'delete'] as const)
    store[method] = async (key: string, ...rest) => {
      // The next command would take the lock of a dead process at once.
      if (!/^try\/(locks|operations)\//.test(key)) change(cluster)
      return cluster.store[method](key, ...rest)
    }
  await command({ ...cluster.bed.operation, store, stop: cluster.kill.signal }).catch((error) => {
    if (cluster.changesLeft >= 0) throw error
  })
  return cluster.changesLeft >= 0
}

/** Once a command is killed, its handlers of errors change nothing either. */
function change(cluster: SimulatedCluster): void {
  cluster.changesLeft -= 1
  if (cluster.changesLeft >= 0) return
  cluster.kill.abort()
  fail('killed')
}

const etcdOf = ({ userData }: Booted): string => minorOf(componentVersions(userData.kubernetesVersion).etcd)
const oldestEtcd = (cluster: Machines): string => mastersOf(cluster).map(etcdOf).toSorted()[0]

export async function backUp(cluster: SimulatedCluster): Promise<Backup> {
  const { bed, store, volumes, backups } = cluster
  const { generation, index, objects } = structuredClone(served(volumes)) ?? fail('etcd has no quorum')
  // Recent enough that none expires.
  const lastMs = backups.length > 0 ? Date.parse(backups.at(-1).backup.takenAt) : Date.now() - 3_600_000
  const snapshot = snapshotWith({ [objectsKey]: JSON.stringify(objects) })
  const backup = await take(bed.operation, new Date(lastMs + 1000), snapshot, {
    kubernetesVersion: mastersOf(cluster)[0].userData.kubernetesVersion,
    generation,
    term: 1,
    // One revision for each of the snapshot's two keys.
    revision: 3,
    index,
    storageVersion: `${oldestEtcd(cluster)}.0`,
    secretsKeys: (await ensureSecretsKeys(store, 'try')).keys.map(({ name }) => name),
  })
  backups.push({ backup, objects })
  return backup
}

function replaceCloud(cluster: SimulatedCluster): void {
  const { cloud } = cluster.bed
  const { apply } = cloud
  cloud.limits = { ...cloud.limits, returnsWithinMs: 0 }
  cloud.apply = async (name, step, ...rest) => {
    change(cluster)
    const ended = cluster.inventory.machines.find(({ id }) => id === step.machine)
    await apply(name, structuredClone(step), ...rest)
    await fillGroups(cluster, step, ended)
  }
  cloud.observe = async () => {
    const machines = cluster.inventory.machines.map((machine) => ({ ...machine }))
    return { ...structuredClone({ ...cluster.inventory, machines: [] }), machines }
  }
  cloud.host = async (id) =>
    hostOf(
      cluster,
      cluster.inventory.machines.find((one) => one.id === id),
    )
}

/** The snapshots that masters send to each other. */
const shared = new Map()

function hostOf(cluster: SimulatedCluster, machine: Booted) {
  const seat = seatOf(machine)
  const volume = cluster.volumes.get(seat)
  async function prepare({ from, generation, founders = [seat], shares }) {
    if (from.folder) stop(volume)
    if (from.snapshot)
      expect(etcdOf(machine), 'older members cannot join a newer one').toBe(oldestEtcd(cluster))
    // The source's task has started first.
    if (from.id) await setImmediate()
    const objects = from.folder ? [volume.current, ...volume.aside][from.folder].objects : machine.uploaded
    volume.draft = from.id
      ? (shared.get(from.id) ?? fail('connection refused'))
      : { generation, index: 1, voters: [...founders], founders, objects: structuredClone(objects) }
    if (shares) shared.set(shares.id, volume.draft)
    return stampOf(seat, volume.draft)
  }
  const tasks = {
    copies: () => copiesOn(seat, volume),
    backup: () => backUp(cluster),
    prepare,
    'prepare-together': prepare,
    advance({ main, seats, keepsDrafts }) {
      const old = [...mastersOf(cluster)].filter(
        (one) => cluster.volumes.get(seatOf(one)).current?.generation < main,
      )
      if (!keepsDrafts) expect(old, 'masters with old data while the new data is activated').toEqual([])
      advance(volume, main, seats.main === seat, keepsDrafts)
    },
    'renew-kubelet': () => {},
    'token-keys': () => {},
  }
  async function run(words: string[], { input, readOutput } = {}): Promise<string | undefined> {
    const line = words.join(' ')
    if (line.includes('BEGIN CERTIFICATE')) return certificateFiles(machine)
    if (line.includes('mountpoint -q')) return '1000000 4096\n0\n'
    if (line === 'test -e /etc/kubernetes/pki/etcd/peer.crt') return undefined
    if (words[0] === 'stat') return '4096'
    if (words[0] === 'gzip') {
      const { raw } = [volume.current, ...volume.aside][Number.parseInt(words[3], 10)].objects
      return readOutput(Readable.from([gzipSync(snapshotWith(raw))]))
    }
    const [name, version] = words.slice(-2)
    if (name !== 'hello' && name !== 'copies') change(cluster)
    if (words[0] === agentFiles.node)
      return dispatchTask(tasks, { name, version, input }, async (task, question) => task(question))
    if (line.endsWith('stop holdfast-agent')) machine.isPaused = true
    else if (line.endsWith('start holdfast-agent')) await startAgent(cluster, machine)
    else if (line.endsWith('restart kubelet')) machine.registers = true
    else if (words[0] !== 'rm') fail(`${machine.id} cannot run ${line}`)
  }
  return {
    name: machine.id,
    run: async (words, options) => ({ stdout: (await run(words, options)) ?? '' }),
    async upload(file: string) {
      for (const { keyValue } of readRevisions(file)) {
        const stored = parseMessage(keyValue)
        if (`${stored.bytes(1)}`.endsWith(objectsKey)) machine.uploaded = JSON.parse(`${stored.bytes(5)}`)
      }
    },
  }
}

function replaceClients(cluster: SimulatedCluster): void {
  const { volumes } = cluster
  vi.spyOn(kube, 'kubeApi').mockImplementation(() => {
    const api = apiOf(volumes, () => change(cluster))
    // A restore begins its last part with this request, and would wait for minutes.
    const get = async (path: string) => {
      await playRound(cluster)
      if (!served(volumes)) throw new HoldfastError('cluster-incomplete', 'etcd has no quorum')
      return api.get(path)
    }
    return { ...api, get }
  })
  const member = { status: async () => ({ errors: [] }) }
  vi.spyOn(etcdView, 'etcdClients').mockReturnValue({ of: () => member, close: () => {} })
  vi.spyOn(components, 'restartOlder').mockImplementation(async (_, { id }) => {
    change(cluster)
    const master = mastersOf(cluster).find((one) => one.id === id)
    master.apiserverPki = master.pki
    await playRound(cluster)
  })
  vi.spyOn(checkContext, 'createCheckContext').mockImplementation(({ cloud, ...subject }) => ({
    ...subject,
    inventory: () => cloud.observe('try'),
    nodes: async () => (await apiOf(volumes).list(nodesPath)).items,
    async etcd() {
      const running = [...volumes].filter(([, { runs, current }]) => runs && current)
      const { generation, voters = [] } = served(volumes) ?? running[0]?.[1].current ?? {}
      const serves = served(volumes) !== undefined
      const statuses = running
        .filter(([, { current }]) => current.generation === generation)
        .map(([memberId]) => ({ status: { memberId }, serves }))
      return { members: voters.map((id) => ({ id, isLearner: false })), statuses }
    },
    nextRound: () => {},
    close: () => {},
  }))
  vi.spyOn(checkRun, 'waitForChecks').mockImplementation(async (checks, context) => {
    // A command can also be killed while it waits.
    change(cluster)
    for (let round = 0; round < roundsOfWaiting; round++) await playRound(cluster)
    const simulated = checks.filter(({ name }) => simulatedChecks.includes(name))
    const results = await checkRun.runChecks(simulated, context)
    const reasons = results.flatMap(({ ok, reason }) => (ok ? [] : reason))
    if (reasons.length > 0) throw new HoldfastError('checks-not-passed', reasons.join('; '))
    return results
  })
}
