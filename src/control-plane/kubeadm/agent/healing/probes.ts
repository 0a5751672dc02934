import { setTimeout as sleep } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'
import { readEtcdClientPki } from '../../../../agent/etcd/client-pki.ts'
import { ports } from '../../../../base/constants.ts'
import { type EtcdClient, etcdClient } from '../../../../kube/etcd/client.ts'
import type { PoolAddress } from '../../host/settings.ts'
import type { Probe } from './pool.ts'

const timeoutMs = 3_000
const unreachableTimeoutMs = 200

type Connected = PoolAddress & { client: EtcdClient }

/** @returns a function that queries etcd on every master and spare for its status and member list */
export function prober(self: string, addresses: readonly PoolAddress[]): () => Promise<Probe[]> {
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
