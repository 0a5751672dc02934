import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isComponent } from '../../core/quorum/components.ts'
import { healthUrls } from '../../kube/config/health-urls.ts'
import { crashingPart, startingPart } from '../../state/store/heartbeats.ts'
import { command } from '../command.ts'
import { type AgentContext, folders } from '../context.ts'
import { writeDurably } from '../files.ts'
import { isHealthy } from '../node/own-health.ts'
import { hasManifest } from '../static-pod.ts'
import { isStopped } from '../stopped.ts'
import { podLogTail, runsOf, unitLogTail, whyNotStarted } from './log-tail.ts'

export const kubeletHealthUrl = 'http://127.0.0.1:10248/healthz'

const hasWorked = join(folders.state, 'has-worked')
const everyMs = 2_000
/** A healthy machine is up by then, and is spared the cost of reading logs. */
const quietMs = 20_000
/** A component may exit once because a dependency is not up yet. kubelet backs off for 10 s, then 20 s. */
const podRestarts = 2
/** A joining member may keep exiting until its peers know its address. */
const etcdRestarts = 3
/** systemd restarts it every second. */
const kubeletRestarts = 10

/** The last log message of a component that keeps crashing or cannot be started. */
export async function whyCrashing(component: string): Promise<string | undefined> {
  if (component === 'kubelet') {
    const restarts = await command('systemctl', ['show', '--value', '--property=NRestarts', 'kubelet'])
    return Number(restarts) >= kubeletRestarts ? unitLogTail('kubelet.service') : undefined
  }
  if (!hasManifest(component)) return undefined
  const runs = await runsOf(component)
  if (!runs) return whyNotStarted(component)
  return runs.restarts >= (component.startsWith('etcd') ? etcdRestarts : podRestarts)
    ? podLogTail(runs)
    : undefined
}

/**
 * Watches a new machine until each of its components has been healthy, and reports those that crash. With declared
 * settings it also reports those that are still starting, because a rolling update must wait until the settings have
 * proven to work.
 * @action keep-files
 */
export async function watchFirstStart({
  identity,
  reportWaiting,
}: Pick<AgentContext, 'identity' | 'reportWaiting'>): Promise<void> {
  if (existsSync(hasWorked)) return
  const left = new Map(
    Object.entries({ kubelet: kubeletHealthUrl, ...(identity.role === 'master' && healthUrls) }),
  )
  const began = performance.now()
  for (;;) {
    const crashes: string[] = []
    for (const [component, url] of left) {
      if ((isComponent(component) && isStopped(component)) || (await isHealthy(url))) left.delete(component)
      else if (performance.now() - began > quietMs) {
        const message = await whyCrashing(component).catch(() => undefined)
        if (message) crashes.push(`${component} keeps failing: ${message}`)
      }
    }
    const isAwaited = identity.settings.fingerprint !== undefined && left.size > 0
    reportWaiting(startingPart, isAwaited ? `not healthy yet: ${[...left.keys()].join(', ')}` : undefined)
    // The first is the likely cause of the others.
    reportWaiting(crashingPart, crashes[0])
    if (left.size === 0) return writeDurably(hasWorked, '').catch(() => {})
    await sleep(everyMs)
  }
}
