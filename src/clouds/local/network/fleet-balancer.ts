import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFile, rm, rmdir } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { HoldfastError, succeeds } from '../../../base/errors.ts'
import { isRunning, killProcess, type ProcessIdentity, spawnDetached } from '../../../base/exec/process.ts'
import { parseJson } from '../../../base/format.ts'
import { writeDurably } from '../../../base/system/files.ts'
import type { Home } from '../../../base/system/home.ts'
import { hostLockFile, withHostLock } from '../../../base/system/host-lock.ts'
import { firstFrontPort, renderFleetBalancer } from '../../../kube/balancer/fleet-balancer.ts'
import { fleetNetworks, fleetsFolder, readFleetNetwork } from '../records/fleets.ts'
import { haproxiesIn } from './haproxy-processes.ts'
import { ensureHaproxyRoot, haproxyBinary } from './haproxy-root.ts'

/** HAProxy exits within this time if it cannot listen. */
const startMs = 1_500
const maxPorts = 1000

function foldersOf(home: Home, fleet: string): Record<'dir' | 'lock' | 'root' | 'started' | 'log', string> {
  const dir = join(fleetsFolder(home), fleet)
  const lock = hostLockFile(`${home.prefix}-front-door`)
  return {
    dir,
    lock,
    root: join(dir, 'root'),
    started: join(dir, 'started.json'),
    log: join(dir, 'haproxy.log'),
  }
}

/** Only a hint: without it, HAProxy is reloaded once more. */
interface Started {
  process: ProcessIdentity
  config: string
}

/**
 * Makes a fleet's HAProxy match its record. After a change, the old process drains its connections. Idempotent.
 * @throws HoldfastError `balancer-not-started`
 */
export async function ensureFleetBalancer(home: Home, fleet: string): Promise<void> {
  const { lock, root, started, log } = foldersOf(home, fleet)
  await withHostLock(lock, {}, async () => {
    const { doors = [] } = (await readFleetNetwork(home, fleet)) ?? {}
    const last = parseJson(await readFile(started, 'utf8').catch(() => '')) as Started | undefined
    if (doors.length === 0) return last && stop(root).then(() => rm(started))
    const config = renderFleetBalancer(doors)
    if (last?.config === config && (await isRunning(last.process))) return
    const former = await haproxiesIn(root)
    if (former.length === 0) await ensureHaproxyRoot(root, home.cache)
    await writeDurably(join(root, 'etc/haproxy.cfg'), config)
    const takeOver = former.length > 0 ? ['-sf', ...former.map(({ pid }) => String(pid))] : []
    const process = await spawnDetached({
      // Reusing the scope name would stop the old process along with its scope.
      name: `${home.prefix}-front-door-${randomBytes(3).toString('hex')}`,
      command: ['chroot', root, haproxyBinary, '-db', '-f', '/etc/haproxy.cfg', ...takeOver],
      logFile: log,
    })
    await sleep(startMs)
    if (await isRunning(process))
      return writeDurably(started, JSON.stringify({ process, config } satisfies Started))
    const output = (await readFile(log, 'utf8')).trim().slice(-1000)
    throw new HoldfastError('balancer-not-started', `HAProxy for fleet ${fleet} did not start:\n${output}`, {
      remedy: `See ${log}. Check whether another process is listening on one of its ports.`,
    })
  })
}

async function stop(root: string): Promise<void> {
  for (const process of await haproxiesIn(root)) await killProcess(process)
}

/** Also removes the fleet's record. Idempotent. */
export async function removeFleetBalancer(home: Home, fleet: string): Promise<void> {
  const { lock, root, dir } = foldersOf(home, fleet)
  await withHostLock(lock, {}, async () => {
    await stop(root)
    await rm(dir, { recursive: true, force: true })
    await rmdir(fleetsFolder(home)).catch(() => {})
  })
}

/** The first port that is neither assigned to a fleet load balancer nor in use. */
export async function freeFrontPort(home: Home, taken: readonly number[]): Promise<number> {
  const doors = [...(await fleetNetworks(home)).values()].flatMap((network) => network.doors)
  const used = new Set([...taken, ...doors.map(({ frontPort }) => frontPort)])
  for (let port = firstFrontPort; port < firstFrontPort + maxPorts; port++) {
    if (used.has(port)) continue
    const server = createServer().listen(port, '127.0.0.1')
    const isFree = await succeeds(once(server, 'listening'))
    if (isFree) return once(server.close(), 'close').then(() => port)
  }
  throw new HoldfastError(
    'balancer-not-started',
    `No free port for the fleet load balancer, starting from ${firstFrontPort}`,
  )
}
