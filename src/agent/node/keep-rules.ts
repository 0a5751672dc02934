import { messageOf, succeeds } from '../../base/errors.ts'
import { HostCommandError } from '../../base/exec/host.ts'
import {
  type Reservation,
  renderReservedPorts,
  reservedPortsTable,
} from '../../kube/network/reserved-ports.ts'
import type { Gate } from '../actions/gate.ts'
import { ctr } from '../command.ts'
import { print } from '../program.ts'
import { keptTable, listRules } from './drift.ts'

const everyMs = 15_000

/**
 * Reloading a firewall often flushes all of nftables. kube-proxy only writes what has changed, so it may not notice for
 * an hour (`FullSyncPeriod`). It writes everything when it starts.
 * @returns a check that restarts kube-proxy when its rules disappear.
 */
export function kubeProxyKeeper(
  hasRules: () => Promise<boolean>,
  restart: () => Promise<void>,
  gate: Gate,
  prepare = async (): Promise<boolean> => true,
): () => Promise<void> {
  let had = false
  async function act(): Promise<void> {
    await restart()
    had = false
  }
  return async () => {
    // A listing can race with kube-proxy's own update, so a loss must be seen twice.
    const has = (await hasRules()) || (had && (await hasRules()))
    had ||= has
    const remedy = had && !has ? { reason: 'its rules are gone', prepare, act } : undefined
    await gate.attempt('restart-kube-proxy', remedy)
  }
}

/** An old nft may crash on kube-proxy's sets, and dump core each time. It can still list tables. */
let canListChains = true

/** A flushed table keeps its chains, so this looks for the rule that sends traffic to Services. */
async function hasKubeProxyRules(): Promise<boolean> {
  if (!(await listRules('tables')).split('\n').includes('table ip kube-proxy')) return false
  try {
    return !canListChains || (await listRules('chain ip kube-proxy nat-prerouting')).includes('jump')
  } catch (error) {
    canListChains = error instanceof HostCommandError && error.exitStatus === 1
    return true
  }
}

/** kubelet starts it again. @action restart-kube-proxy */
async function restartKubeProxy(): Promise<void> {
  const labels =
    'labels."io.kubernetes.container.name"==kube-proxy,labels."io.kubernetes.pod.namespace"==kube-system'
  const containers = (await ctr('containers', 'list', '--quiet', labels)).split('\n')
  const running = (await ctr('tasks', 'list', '--quiet'))
    .split('\n')
    .filter((id) => id && containers.includes(id))
  for (const id of running) {
    print('kube-proxy rules are missing; restarting kube-proxy')
    await ctr('tasks', 'kill', '--signal', 'SIGKILL', id)
  }
}

/** @action keep-network */
export function keepRules(
  gate: Gate,
  reservations: () => Promise<Reservation[]>,
  intervalMs = everyMs,
): void {
  const keepPorts = keptTable(reservedPortsTable)
  const keepKubeProxy = kubeProxyKeeper(hasKubeProxyRules, restartKubeProxy, gate, () =>
    succeeds(ctr('version')),
  )
  const keep = () => reservations().then(renderReservedPorts).then(keepPorts).finally(keepKubeProxy)
  // A host may not have nft, so log each error once. In iptables mode, kube-proxy detects a flush itself.
  let lastReason = ''
  const check = async (): Promise<void> => {
    await keep().catch((error: unknown) => {
      if (messageOf(error) !== lastReason) print(`nftables rules: ${messageOf(error)}`)
      lastReason = messageOf(error)
    })
    setTimeout(check, intervalMs).unref()
  }
  void check()
}
