import { appendFileSync, existsSync, renameSync, rmdirSync, rmSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf, tryCall } from '../../base/errors.ts'
import { type ProgressEvent, type Report, withoutRepeats } from '../../base/events.ts'
import { type Home, homeFolders, resolveHome } from '../../base/system/home.ts'
import { hostLockFile, takeHostLock } from '../../base/system/host-lock.ts'
import { workFor } from '../../base/system/owner.ts'
import { version } from '../../base/version.ts'
import { openStore } from '../../state/store/open.ts'
import { operatorApi } from './api/operator.ts'
import { serveSocket } from './api/server.ts'
import { createDaemon } from './daemon/daemon.ts'
import { hostActions } from './daemon/host.ts'
import { templateCopies } from './machine/containerd.ts'
import { ensureFleetBalancer } from './network/fleet-balancer.ts'
import { outsideFolder } from './outside.ts'
import { fleetNetworks } from './records/fleets.ts'
import { localPaths } from './records/records.ts'

/**
 * The local cloud daemon, one per HOLDFAST_HOME: `node main.ts`. The client starts it when the socket does not
 * respond, and it exits a minute after the last cluster is gone. It may be killed at any moment; the next one takes
 * over from the records and the kernel.
 */
const idleMs = 60_000
const fleetBalancersEveryMs = 1_000
const maxLogBytes = 1024 * 1024

async function main(home: Home): Promise<void> {
  // Another daemon won the race. The client will connect to that one.
  if (!takeHostLock(hostLockFile(`${home.prefix}-cloud`))) return
  const paths = localPaths(home)
  // The client created this directory. If it is gone, another daemon won the race, and has since cleaned up and exited.
  if (!existsSync(paths.root)) return
  const log = boundedLog(paths.log)
  log(`starting local cloud for ${home.dir}, process ${process.pid}`)
  process.on('uncaughtException', (error) => {
    log(`exiting: ${error.stack ?? messageOf(error)}`)
    process.exit(1)
  })
  process.on('unhandledRejection', (error) => {
    log(`exiting: ${error instanceof Error ? error.stack : messageOf(error)}`)
    process.exit(1)
  })
  const report = (event: ProgressEvent) => {
    if (event.type === 'note' || event.type === 'warning') log(`${event.type}: ${event.message}`)
  }
  const daemon = createDaemon({ home, actions: hostActions, openStore, report })
  let lastUse = performance.now()
  let steps = 0
  await new Promise<never>((_, reject) => {
    const end = async (reason: string) => {
      log(`stopping: ${reason}`)
      await api.then((socket) => socket.close())
      await daemon.stop()
      if (daemon.clusters().length === 0) leaveNothing(home)
      process.exit(0)
    }
    const handler = operatorApi({
      daemon,
      version,
      used: () => {
        lastUse = performance.now()
      },
      stop: ({ ifEmpty }) => {
        const stops = !ifEmpty || (daemon.clusters().length === 0 && steps === 0)
        if (stops) setTimeout(() => void end('asked to stop'), 20)
        return stops
      },
    })
    const counted: typeof handler = async (request) => {
      const isStep = request.parts[2] === 'steps'
      if (isStep) steps++
      try {
        return await handler(request)
      } finally {
        if (isStep) steps--
        lastUse = performance.now()
      }
    }
    // Serve requests only after everything has been taken over.
    const api = daemon.start().then(() => serveSocket(paths.root, paths.socketName, counted))
    api.catch(reject)
    void superviseFleetBalancers(
      home,
      withoutRepeats(report, () => performance.now()),
    )
    process.on('SIGTERM', () => void end('SIGTERM'))
    process.on('SIGINT', () => void end('SIGINT'))
    setInterval(() => {
      if (daemon.clusters().length > 0 || steps > 0) lastUse = performance.now()
      else if (performance.now() - lastUse > idleMs) void end('no clusters are left')
    }, 5_000)
  })
}

/** Restarts fleet load balancers after a crash or a host reboot. */
async function superviseFleetBalancers(home: Home, report: Report): Promise<never> {
  const warn = (error: unknown): void => report({ type: 'warning', message: messageOf(error) })
  for (;;) {
    for (const fleet of (await fleetNetworks(home).catch(warn))?.keys() ?? [])
      await ensureFleetBalancer(home, fleet).catch(warn)
    await sleep(fleetBalancersEveryMs)
  }
}

/** Removes what this process created outside the cluster directories. Other files are kept. */
function leaveNothing(home: Home): void {
  const paths = localPaths(home)
  for (const folder of [templateCopies(home), outsideFolder(home)])
    rmSync(folder, { recursive: true, force: true })
  for (const file of [paths.log, `${paths.log}.1`]) rmSync(file, { force: true })
  for (const folder of [paths.clusters, paths.root]) {
    // It may contain someone else's file.
    tryCall(() => rmdirSync(folder))
  }
}

/**
 * Logs to one file and keeps the previous one, with at most `maxLogBytes` each. Skips lines that cannot be written.
 */
function boundedLog(path: string): (line: string) => void {
  let written = statSync(path, { throwIfNoEntry: false })?.size ?? 0
  return (line) => {
    const text = `${new Date().toISOString()} ${line}\n`
    try {
      if (written > maxLogBytes) {
        written = 0
        renameSync(path, `${path}.1`)
      }
      appendFileSync(path, text, { mode: 0o600 })
      written += Buffer.byteLength(text)
    } catch {
      // The disk may be full. Clusters are still managed.
    }
  }
}

// Exit if HOLDFAST_HOME has been removed.
if (existsSync(homeFolders(process.env, homedir).home)) {
  const home = resolveHome()
  workFor(statSync(home.dir).uid)
  await main(home)
}
