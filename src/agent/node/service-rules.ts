import { messageOf } from '../../base/errors.ts'
import { command, ctr } from '../command.ts'
import { print } from '../program.ts'

const everyMs = 15_000

/**
 * Reloading a firewall often flushes all of nftables. kube-proxy only writes what has changed, so it may not notice for
 * an hour (`FullSyncPeriod`). It writes everything when it starts.
 * @returns one check, which restarts kube-proxy if its table has vanished since the last one
 */
export function serviceRulesKeeper(
  listTables: () => Promise<string>,
  restart: () => Promise<void>,
): () => Promise<void> {
  let hadTable = false
  return async () => {
    const hasTable = /^table ip kube-proxy$/m.test(await listTables())
    if (hadTable && !hasTable) await restart()
    hadTable = hasTable
  }
}

/** kubelet starts it again. */
async function endKubeProxy(): Promise<void> {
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

export function keepServiceRules(): void {
  // A host may have no nft. kube-proxy's mode iptables notices a flush by itself.
  const listTables = () => command('nft', ['list', 'tables'], { timeoutMs: everyMs })
  const restart = () =>
    endKubeProxy().catch((error: unknown) => print(`kube-proxy cannot be restarted: ${messageOf(error)}`))
  const check = serviceRulesKeeper(listTables, restart)
  setInterval(() => check().catch(() => {}), everyMs).unref()
}
