import { setTimeout as sleep } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'
import type { Gate } from '../../../../agent/actions/gate.ts'
import { runInTransientUnit } from '../../../../agent/duties/keep-backups.ts'
import { readEtcdClientPki } from '../../../../agent/etcd/client-pki.ts'
import { recordEvent } from '../../../../agent/events/record.ts'
import { ownApi } from '../../../../agent/node/own-api.ts'
import { reportWaiting } from '../../../../agent/program.ts'
import { ports } from '../../../../base/constants.ts'
import { localHost } from '../../../../base/exec/local.ts'
import type { OwnStep } from '../../../../core/healing/own.ts'
import { type EtcdClient, type EtcdMember, etcdClient } from '../../../../kube/etcd/client.ts'
import { killPeerConnections } from '../../../../kube/etcd/members.ts'
import { readLogOwner } from '../../../../kube/etcd/wal.ts'
import { demoteNode } from '../../../../kube/kubeadm/nodes.ts'
import { inKubernetes } from '../../../../kube/kubeadm/paths.ts'
import { dataFolderIn, flagIn } from '../../../../kube/kubeadm/static-pod.ts'
import type { PoolAddress } from '../../host/settings.ts'
import { peerUrl } from '../../manifests/new-manifests.ts'
import { readMemory, remember } from '../master/data-disk.ts'
import { lockHolder, ownPause, uptimeMs } from '../master/own-state.ts'
import { keptManifests, ownManifests, readSpareManifests } from '../master/static-pods.ts'
import type { HealingHost } from './healing-host.ts'
import { linkTester } from './link-tester.ts'
import { portHolder } from './links.ts'
import { ownReporter, testDisk } from './own-report.ts'
import type { Probe } from './pool.ts'

const etcdPorts = [ports.etcd.main.client, ports.etcd.main.peer]

/** The healer's access to the host that it runs on. @param zone the declared zone */
export function thisHost(
  gate: Gate,
  self: string,
  pool: readonly PoolAddress[],
  zone: string | undefined,
): Omit<HealingHost, 'catchUp'> {
  const own = pool.filter(({ name }) => name === self)
  return {
    nowMs: () => performance.now(),
    uptimeMs,
    isDrilled: async () => (await lockHolder()) === 'drill',
    pause: ownPause,
    probe: prober(self, pool),
    testLink: linkTester(),
    testDisk,
    // kubeadm's etcd also needs its client port on loopback.
    listen: portHolder([
      ...own.flatMap(({ address }) => etcdPorts.map((port) => ({ host: address, port }))),
      { host: '127.0.0.1', port: ports.etcd.main.client },
    ]),
    describe: ownReporter(self, zone),
    readLogOwner: () => readLogOwner(dataFolderIn(keptManifests())),
    readMemory,
    remember: (memory, knowsDisk) => remember(memory, knowsDisk ? keptManifests() : undefined),
    takeStep: (step, members) => takeStep(self, own.map(peerUrl), step, members),
    // Not every kernel can close these connections, and doing so only saves seconds.
    disconnect: (address) => killPeerConnections(localHost(), 'main', address).catch(() => {}),
    async demote(hosts) {
      const api = await ownApi(inKubernetes('admin.conf'))()
      for (const name of hosts) await demoteNode(api, name)
    },
    permits: gate.permits,
    recordEvent,
    reportWaiting,
  }
}

/** @action change-role */
async function takeStep(
  self: string,
  ownUrls: readonly string[],
  step: OwnStep,
  members: readonly EtcdMember[],
): Promise<void> {
  if (step === 'stand-by') {
    await runInTransientUnit(step, { etcdManifest: ownManifests().etcd ?? '' })
    recordEvent(
      'EtcdDataSetAside',
      'its etcd member was removed, so this host stopped its control plane and is now a spare',
    )
  } else if (step === 'join-etcd') {
    const ownName = flagIn(readSpareManifests() ?? {}, 'etcd', 'name') ?? self
    const own = members.find(({ peerUrls }) => peerUrls.some((url) => ownUrls.includes(url)))
    // Other members that have never started have no name either, and etcd compares only the addresses.
    const nameOf = (member: EtcdMember): string => (member === own ? ownName : member.name || member.id)
    const peers = members.flatMap((member) => member.peerUrls.map((url) => `${nameOf(member)}=${url}`))
    await runInTransientUnit(step, { initialCluster: peers.join(','), peerUrl: own?.peerUrls[0] })
  } else {
    await runInTransientUnit(step, { node: self })
    recordEvent('ApiserverReady', 'this spare is now a master')
  }
}

const timeoutMs = 3_000
const unreachableTimeoutMs = 200

type Connected = PoolAddress & { client: EtcdClient }

/** @returns a function that queries etcd on every master and spare for its status and member list */
function prober(self: string, addresses: readonly PoolAddress[]): () => Promise<Probe[]> {
  let clients = { cert: '', all: [] as Connected[] }
  const unreachable = new Set<string>()

  /** Recreates the clients after a certificate renewal. */
  async function connect(): Promise<Connected[]> {
    const tls = await readEtcdClientPki()
    if (tls.cert === clients.cert) return clients.all
    for (const { client } of clients.all) client.close()
    const secureContext = createSecureContext(tls)
    const open = ({ address }: PoolAddress): EtcdClient =>
      etcdClient({
        ...tls,
        secureContext,
        endpoints: [`https://${address}:${ports.etcd.main.client}`],
        timeoutMs,
      })
    clients = { cert: tls.cert, all: addresses.map((host) => ({ ...host, client: open(host) })) }
    return clients.all
  }

  /** A host that is down would delay every tick by seconds. If it responds late, the next tick waits for it again. */
  function probeUnlessSilent(host: Connected): Promise<Probe> {
    const probing = probe(host).then((found) => {
      if (found.status || host.name === self) unreachable.delete(host.name)
      else unreachable.add(host.name)
      return found
    })
    return unreachable.has(host.name) ? Promise.race([probing, sleep(unreachableTimeoutMs, host)]) : probing
  }

  return async () => Promise.all((await connect()).map(probeUnlessSilent))
}

async function probe(host: Connected): Promise<Probe> {
  const [status, list] = await Promise.all([
    host.client.status().catch(() => undefined),
    host.client.memberList().catch(() => undefined),
  ])
  return { ...host, status, members: status && list?.members }
}
