import { ports } from '../../base/constants.ts'
import { HoldfastError, tryCall } from '../../base/errors.ts'
import { readFacts } from '../../base/exec/facts.ts'
import type { Host } from '../../base/exec/host.ts'
import {
  type Answers,
  filesIn,
  linesOf,
  printFiles,
  runProbes,
  runRequests,
  textOf,
} from '../../base/exec/probes.ts'
import { cgroupVersion, clockMs, clockSkewMs } from '../../base/exec/system-facts.ts'
import { printable } from '../../base/printable.ts'
import { within } from '../../base/time-limit.ts'
import { manifestPlaces } from '../../control-plane/kubeadm/host/paths.ts'
import { diagnose } from '../../core/diagnosis/diagnose.ts'
import type { ExaminedHost } from '../../core/diagnosis/facts.ts'
import { isTroubled } from '../../core/diagnosis/links.ts'
import { masterManifests } from '../../core/plan/host-node.ts'
import { dataFolderIn, hostIn } from '../../kube/kubeadm/static-pod.ts'
import { redactor } from '../support/redact.ts'
import { withCredentials } from './credentials.ts'
import { journalLines } from './logs.ts'
import * as cluster from './read-cluster.ts'
import * as disks from './read-disks.ts'
import { blocksIn, firewallProbes } from './read-firewall.ts'
import { readPast } from './read-past.ts'
import * as pods from './read-pods.ts'
import { readServices, serviceFollowUps, serviceProbes } from './read-services.ts'
import { readConfiguration } from './read-settings.ts'
import { systemIn, systemProbes } from './read-system.ts'
import { withoutSecrets } from './settings.ts'

/**
 * Reads the facts of one host or machine. It needs no agent, and writes nothing. After a survey, it reads files and
 * sends requests side by side, and looks into the past only if something fails.
 */

interface ReadOptions {
  /** Removed from log lines, besides anything that looks like a secret. */
  secrets?: readonly string[]
  /** Skips the requests to etcd and the API, which only tell what works now. */
  isForBoot?: boolean
}

/** Whether it is a master, and where its etcd keeps its data. Pure. */
function layoutIn(first: Answers, { addresses, listeners }: ReturnType<typeof systemIn>) {
  const [manifests, files] = [pods.manifestsIn(first), linesOf(first, 'files')]
  const [etcd, apiserver] = masterManifests.map((name) =>
    manifests.find(({ component }) => component === name),
  )
  const running = manifests.filter((one) => pods.isListening(one, listeners))
  const isMaster =
    manifests.some(({ component }) => component) ||
    (files.includes('pki/apiserver.crt') && !files.some((file) => file.startsWith('holdfast-spare/')))
  const etcdServers = pods.flagOf(apiserver, 'etcd-servers')?.split(',') ?? []
  // People copy all of pki/etcd to masters with external etcd.
  const usesOwnEtcd =
    etcdServers.length === 0 || etcdServers.some((url) => ['localhost', ...addresses].includes(hostIn(url)))
  const isService = listeners.some(({ unit }) => unit === 'etcd.service')
  const hasEtcd =
    isMaster && (etcd !== undefined || (files.includes('pki/etcd/server.crt') && usesOwnEtcd && !isService))
  const etcdText = etcd?.text ?? [...filesIn(first, 'etcdAside').values()][0]?.text ?? ''
  const dataFolder = hasEtcd
    ? (tryCall(() => dataFolderIn({ etcd: etcdText })) ?? dataFolderIn({}))
    : undefined
  const lacksPod =
    isMaster &&
    masterManifests.some(
      (name) => (name !== 'etcd' || hasEtcd) && !running.some(({ component }) => component === name),
    )
  return { manifests, running, files, etcd, apiserver, etcdServers, isMaster, dataFolder, lacksPod }
}

/** The first round, which needs no answer of another. */
async function survey(host: Host, { secrets = [], isForBoot }: ReadOptions) {
  const [first, clock] = await Promise.all([
    runProbes(host, {
      ...systemProbes,
      ...serviceProbes,
      ...pods.podProbes,
      ...disks.diskProbes,
      ...cluster.clusterProbes,
      etcdAside: printFiles(manifestPlaces('etcd').slice(1).join(' ')),
    }),
    readFacts(host, { clockMs, clockSkewMs, cgroupVersion }),
  ])
  if (!first.get('listeners')?.ok || !first.get('units')?.ok)
    throw new HoldfastError(
      'host-command-failed',
      printable(
        `Cannot examine ${host.name}: ${textOf(first, first.get('units')?.ok ? 'listeners' : 'units') || 'its commands did not finish'}`,
      ),
      {
        remedy:
          'It needs systemd, iproute2, procps and GNU coreutils. If it has them, check whether it is overloaded.',
      },
    )
  const system = systemIn(first)
  const layout = layoutIn(first, system)
  const redact = redactor([...secrets, ...layout.manifests.flatMap((one) => one.secrets)])
  return { host, first, clock, system, redact, isForBoot, nowSeconds: clock.clockMs / 1000, ...layout }
}

type Survey = Awaited<ReturnType<typeof survey>>

/** The kubelet names its checkpoints without their directories. */
function pathsIn(errors: string): string[] {
  const checkpoints = (errors.match(/\w+_(state|checkpoint)\b/g) ?? []).flatMap((name) => [
    `/var/lib/kubelet/${name}`,
    `/var/lib/kubelet/device-plugins/${name}`,
  ])
  return [
    ...new Set([...(errors.match(/(?<![\w/:.])\/(etc|var|usr|opt|run)\/[\w./-]*\w/g) ?? []), ...checkpoints]),
  ].slice(0, 20)
}

/** Logs, disks and configuration. */
async function readFiles(found: Survey) {
  const { host, first, system, redact, nowSeconds, manifests, dataFolder, isForBoot } = found
  const second = await runProbes(host, {
    ...serviceFollowUps(first, found.lacksPod),
    ...pods.podFollowUps(manifests),
    ...disks.diskFollowUps(dataFolder),
    ...(found.isMaster && !isForBoot && firewallProbes),
  })
  const reading = { ...found, ...system, second }
  const services = await readServices(reading)
  const kubeletLog = journalLines(textOf(first, 'kubeletJournal'), redact)
  const ownPods = manifests.map((one) => pods.podFacts(one, { ...reading, kubeletLog }))
  const { runtime, kubelet } = services
  const errors = [
    runtime.criError,
    ...[runtime, kubelet].flatMap((one) => [one.crash, ...one.refusals]),
    ...ownPods.flatMap((one) => [one.crash, one.startError]),
  ].join('\n')
  const [ownDisks, dataDisk] = [
    disks.disksIn(second),
    disks.dataDiskIn(first, second, nowSeconds - system.uptimeSeconds),
  ]
  const [configuration, third] = await Promise.all([
    readConfiguration({ ...reading, runtime: runtime.name, named: pathsIn(errors) }),
    runProbes(
      host,
      isForBoot
        ? {}
        : { ...disks.largestFileProbes(ownDisks), ...disks.contentProbes(dataDisk.unmounted && dataFolder) },
    ),
  ])
  return {
    ...{ second, services, ownPods, errors, configuration },
    disks: ownDisks.map((disk) => disks.withLargestFiles(disk, third)),
    dataDisk: {
      ...dataDisk,
      isEmpty: third.has('dataContent') ? textOf(third, 'dataContent') === '' : undefined,
    },
  }
}

/** A request that times out is no surprise while a pod is down, so it is not repeated then. */
async function ask({
  host,
  first,
  system,
  running,
  lacksPod,
  dataFolder,
  isForBoot,
}: Survey): Promise<Answers> {
  if (isForBoot) return new Map()
  const asked = await (lacksPod ? runProbes : runRequests)(
    host,
    cluster.clusterFollowUps(first, running, system.listeners),
  )
  return new Map([...asked, ...(await runProbes(host, cluster.memberFollowUps(asked, dataFolder)))])
}

/** Pure. */
function factsOf(found: Survey, read: Awaited<ReturnType<typeof readFiles>>, asked: Answers): ExaminedHost {
  const { first, clock, system, files, etcd, apiserver, dataFolder, redact } = found
  const { services, ownPods, configuration } = read
  const { nodeName, ...certificates } = cluster.certificatesIn(first)
  const served = ownPods.flatMap(
    ({ component, port }) => (/etcd|apiserver/.test(component ?? '') && port) || [],
  )
  return {
    name: nodeName ?? services.kubelet.nodeName ?? system.hostname,
    role: found.isMaster ? 'master' : files.includes('kubelet.conf') ? 'worker' : 'none',
    hasKubeadm: cluster.hasProgram(first, 'kubeadm'),
    kubeadmVersion: /^v(\d+\.\d+\.\d+)/.exec(textOf(first, 'kubeadmVersion'))?.[1],
    clock: new Date(clock.clockMs).toISOString(),
    clockSkewSeconds: Math.round(clock.clockSkewMs / 1000) || 0,
    cgroupVersion: clock.cgroupVersion,
    ...system,
    unresolved: pods.unresolvedIn(read.second),
    blocks: blocksIn(new Map([...first, ...read.second]), [...served, ports.etcd.main.peer]),
    swap: disks.swapIn(first),
    disks: read.disks,
    ...services,
    kubelet: { ...services.kubelet, unready: cluster.readinessOf('kubelet', asked) },
    pods: ownPods.map((pod) => ({ ...pod, unready: cluster.readinessOf(pod.component, asked) })),
    settings: configuration.settings.map((one) => withoutSecrets(one, read.errors, redact)),
    paths: withCredentials(configuration.files, found.nowSeconds).map(({ text: _, ...file }) => ({
      ...file,
      error: file.error && redact(file.error),
    })),
    copies: [],
    ...certificates,
    files,
    etcd:
      dataFolder === undefined
        ? undefined
        : {
            folder: dataFolder,
            ...read.dataDisk,
            ...(pods.flagOf(etcd, 'wal-dir') && { hasLog: true }),
            address: hostIn(pods.flagOf(etcd, 'advertise-client-urls')),
            emptySign: cluster.emptySignIn(asked),
            clientUrls: pods.flagOf(etcd, 'listen-client-urls')?.split(',') ?? [],
            ...cluster.etcdMembersIn(etcd, asked),
          },
    apiserver: apiserver && {
      advertiseAddress: pods.flagOf(apiserver, 'advertise-address'),
      serviceCidr: pods.flagOf(apiserver, 'service-cluster-ip-range'),
      etcdServers: found.etcdServers,
      etcdError: cluster.errorOf(asked.get('etcdPort')) || undefined,
    },
    endpoint: cluster.endpointIn(first, asked, {
      addresses: system.addresses,
      port: apiserver && pods.portOf(apiserver),
    }),
  }
}

function hasFaults(host: ExaminedHost): boolean {
  const { causes, nextBoot } = diagnose({ now: host.clock, hosts: [host], absent: [] })
  return causes.length + nextBoot.length > 0 || isTroubled(host)
}

/** Requests that outlast the files by this much are about to time out, so the search need not wait for them. */
const lateMs = 500

/** @throws HoldfastError if the host cannot be reached, or runs none of the probes */
export async function readHost(host: Host, options: ReadOptions = {}): Promise<ExaminedHost> {
  const found = await survey(host, options)
  const asking = ask(found)
  const readAll = async () => {
    const read = await readFiles(found)
    const early = await within(lateMs, asking).catch(() => undefined)
    const facts = factsOf(found, read, early ?? new Map())
    const searches =
      !found.isForBoot && !facts.isMachine && facts.role !== 'none' && (!early || hasFaults(facts))
    return {
      read,
      past: searches ? await readPast({ ...found, facts, configuration: read.configuration }) : undefined,
    }
  }
  const [asked, { read, past }] = await Promise.all([asking, readAll()])
  const present = factsOf(found, read, asked)
  const facts =
    past && hasFaults(present)
      ? {
          ...factsOf(found, { ...read, configuration: past.configuration }, asked),
          history: past.history,
          copies: past.copies,
        }
      : present
  // Text from a host must not control a terminal, or end a line of a fix.
  return JSON.parse(
    JSON.stringify(facts, (_, value: unknown) => (typeof value === 'string' ? printable(value) : value)),
  )
}
