import { messageOf } from '../../base/errors.ts'
import { renderReservedPorts, reservedPorts, reservedPortsTable } from '../../kube/network/reserved-ports.ts'
import { command, ctr } from '../command.ts'
import type { AgentContext } from '../context.ts'
import { print } from '../program.ts'

const everyMs = 15_000

interface Means {
  listTables(): Promise<string>
  reservePorts(): Promise<void>
  restartKubeProxy(): Promise<void>
}

/**
 * Reloading a firewall often flushes all of nftables. kube-proxy only writes what has changed, so it may not notice for
 * an hour (`FullSyncPeriod`). It writes everything when it starts.
 * @returns one check, which puts back what has vanished. If it throws, the next one tries again.
 */
export function rulesKeeper({ listTables, reservePorts, restartKubeProxy }: Means): () => Promise<void> {
  let hadServices = false
  // An earlier agent may have had another role.
  let hasReserved = false
  return async () => {
    const tables = (await listTables()).split('\n')
    const hasServices = tables.includes('table ip kube-proxy')
    if (hadServices && !hasServices) await restartKubeProxy()
    hadServices = hasServices
    if (!hasReserved || !tables.includes(`table ${reservedPortsTable}`)) await reservePorts()
    hasReserved = true
  }
}

/** kubelet starts it again. */
async function restartKubeProxy(): Promise<void> {
  const labels =
    'labels."io.kubernetes.container.name"==kube-proxy,labels."io.kubernetes.pod.namespace"==kube-system'
  const containers = (await ctr('containers', 'list', '--quiet', labels)).split('\n')
  const running = (await ctr('tasks', 'list', '--quiet'))
    .split('\n')
    .filter((id) => id && containers.includes(id))
  for (const id of running) {
    print('the rules of kube-proxy have vanished: restarting it')
    await ctr('tasks', 'kill', '--signal', 'SIGKILL', id)
  }
}

export function keepRules({ identity, cluster }: Pick<AgentContext, 'identity' | 'cluster'>): void {
  const nft = (args: string[], input = '') => command('nft', args, { input, timeoutMs: everyMs })
  const rules = renderReservedPorts(identity.address, reservedPorts(cluster.spec, identity.role))
  const keep = rulesKeeper({
    listTables: () => nft(['list', 'tables']),
    reservePorts: async () => void (await nft(['-f', '-'], rules)),
    restartKubeProxy,
  })
  // A host may have no nft, which is worth one line. kube-proxy's mode iptables notices a flush by itself.
  let lastReason = ''
  const check = () =>
    keep().catch((error: unknown) => {
      if (messageOf(error) !== lastReason) print(`rules of nftables: ${messageOf(error)}`)
      lastReason = messageOf(error)
    })
  void check()
  setInterval(check, everyMs).unref()
}
