import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { hostname, userInfo } from 'node:os'
import { createInterface } from 'node:readline'
import { HoldfastError } from '../../../base/errors.ts'
import type { SshHost } from '../../../base/exec/ssh.ts'
import { timestamp, within } from '../../../base/time-limit.ts'
import { majority } from '../../../core/quorum/majority.ts'
import type { LockOptions } from '../../control-plane.ts'
import { drillHolder, operatorLockFile } from '../host/paths.ts'

const leaseSeconds = 60

/**
 * Locks a file on a master for as long as this operator sends heartbeats, and acknowledges each of them. The lock is
 * released when the connection closes, or after a minute without a heartbeat. flock waits briefly, because agents probe
 * the file with a shared lock. The file names its last holder until the host reboots.
 */
const script = `
exec 9>>${operatorLockFile}
flock --wait 2 9 || { echo "busy $(cat ${operatorLockFile})"; exit 3; }
last=$(cat ${operatorLockFile})
echo "$1" >${operatorLockFile}
echo "held $last"
while [ -n "$(timeout ${leaseSeconds} head -c 1)" ]; do echo "held"; done`
const renewEveryMs = 10_000
const releaseTimeoutMs = 5_000

export const operatorName = (): string => `${process.env['SUDO_USER'] || userInfo().username}@${hostname()}`

export interface OperatorLock {
  /** Also locks these hosts. @throws HoldfastError `operation-busy` */
  extend(hosts: readonly SshHost[]): Promise<void>
  /** Asks the hosts whether this command still holds the lock. @throws HoldfastError `lock-lost` */
  confirm(): Promise<void>
  /** For use within a step, when masters may be rebooting: throws only if the lock is known to be lost. */
  throwIfLost(): Promise<void>
}

/**
 * Runs an action while locking out operators on other workstations. A master that is unreachable, or that reboots in
 * the meantime, is locked once it is back online.
 *
 * The lock is lost for good if it has lapsed on so many hosts that no majority held it throughout, as when a laptop
 * sleeps. Another operator or a failover may have changed the cluster since. The majority is that of the hosts that were
 * reachable at the start, so that a recovery can work with a single survivor.
 * @throws HoldfastError `operation-busy`
 */
export async function withOperatorLock<T>(
  cluster: string,
  masters: readonly SshHost[],
  action: (lock: OperatorLock) => Promise<T>,
  { isDrill }: LockOptions = {},
): Promise<T> {
  const holder = `${isDrill ? drillHolder : ''}${operatorName()}, PID ${process.pid}, since ${timestamp()}`
  const locks = new Map<string, HostLock>()
  let [reachable, renewedMs] = [0, Date.now()]
  let whyLost: string | undefined
  let round: Promise<boolean> | undefined

  /** Resolves as soon as a majority has acknowledged, so that a dead host delays nothing. */
  async function renewAll(): Promise<boolean> {
    const beganMs = Date.now()
    const asked = [...locks.values()].map((lock) => lock.renew())
    const isHeld = reachable === 0 || (await atLeast(majority(reachable), asked))
    if (isHeld) renewedMs = beganMs
    const lapses = isHeld
      ? []
      : (await Promise.all(asked)).filter(({ state }) => state === 'lapsed' || state === 'busy')
    const other = lapses.find(({ by }) => by !== holder)?.by
    if (lapses.length > 0)
      whyLost ??= other
        ? `another operator took it: ${other}`
        : 'it expired while this workstation was asleep or offline'
    return isHeld
  }
  const renew = (): Promise<boolean> => (round ??= renewAll().finally(() => (round = undefined)))

  const lock: OperatorLock = {
    async extend(hosts) {
      const added = hosts.filter(({ name }) => !locks.has(name))
      for (const host of added) locks.set(host.name, lockOn(host, holder))
      const results = await Promise.all(added.map(({ name }) => locks.get(name)?.renew()))
      const taken = results.find((result) => result?.state === 'busy' && result.by !== holder)
      if (taken) throw busy(cluster, taken.by)
      reachable += results.filter((result) => result?.state === 'held').length
    },
    async confirm() {
      // A round that is under way may have begun before a suspension.
      await round
      if (whyLost || !(await renew())) throw lost(cluster, whyLost ?? 'too few masters are reachable')
    },
    async throwIfLost() {
      // Unlike timers, the wall clock keeps running while a laptop sleeps.
      if (!whyLost && Date.now() - renewedMs > 3 * renewEveryMs) await Promise.resolve(round).then(renew)
      if (whyLost) throw lost(cluster, whyLost)
    },
  }
  const renewal = setInterval(() => whyLost ?? renew(), renewEveryMs)
  try {
    await lock.extend(masters)
    return await action(lock)
  } finally {
    clearInterval(renewal)
    await Promise.all([...locks.values()].map((one) => one.release()))
  }
}

function atLeast(count: number, renewals: readonly Promise<Renewal>[]): Promise<boolean> {
  let held = 0
  return new Promise((resolve) => {
    const counted = renewals.map(
      async (one) => (await one).state === 'held' && ++held >= count && resolve(true),
    )
    void Promise.all(counted).then(() => resolve(false))
  })
}

interface Renewal {
  /** `lapsed`: it was free for a while, although the host did not reboot, and is now held again. */
  state: 'held' | 'lapsed' | 'busy' | 'unreachable'
  /** Who holds it if it is busy, or held it last if it has lapsed. */
  by?: string
}

interface HostLock {
  /** Renews the lock, or acquires it if the master is reachable. Never throws. */
  renew(): Promise<Renewal>
  release(): Promise<void>
}

function lockOn(master: SshHost, holder: string): HostLock {
  let session: Session | undefined
  let [wasHeld, isReleased] = [false, false]
  let renewal: Promise<Renewal> | undefined

  async function renew(): Promise<Renewal> {
    if (await session?.ask('.')) return { state: 'held' }
    await session?.close()
    session = undefined
    const argv = await master
      .run(['true'])
      .then(() => master.command(['sh', '-c', script, 'sh', holder]))
      .catch(() => undefined)
    if (!argv || isReleased) return { state: 'unreachable' }
    session = openSession(argv)
    const [, answer, by = ''] = (await session.ask('')) ?? []
    if (!answer) await session.close()
    if (answer !== 'held') return { state: answer ? 'busy' : 'unreachable', by }
    const state = wasHeld && by ? 'lapsed' : 'held'
    wasHeld = true
    return { state, by }
  }

  return {
    renew: () => (renewal ??= renew().finally(() => (renewal = undefined))),
    async release() {
      isReleased = true
      await session?.close()
    },
  }
}

interface Session {
  /** Sends text, and waits for the script's next result. Undefined if it has exited or is not responding. */
  ask(text: string): Promise<RegExpExecArray | undefined>
  /** Resolves once the lock is free, because the next operation may follow immediately. */
  close(): Promise<void>
}

function openSession([program, ...args]: readonly [string, ...string[]]): Session {
  // In its own process group, because the lock must outlast a Ctrl-C until the current step has finished.
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'ignore'], detached: true })
  const exited = once(child, 'exit').catch(() => {})
  // The child may exit at any time.
  child.stdin.on('error', () => {})
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  let isClosed = false
  async function nextResult(): Promise<RegExpExecArray | undefined> {
    const { done, value } = await lines.next()
    // A login script may print lines of its own.
    return done ? undefined : (/(held|busy)(?: (.*))?$/.exec(value) ?? nextResult())
  }
  return {
    async ask(text) {
      if (isClosed) return undefined
      child.stdin.write(text)
      return within(1000 * leaseSeconds, nextResult()).catch(() => undefined)
    },
    async close() {
      isClosed = true
      child.stdin.end()
      await within(releaseTimeoutMs, exited).catch(() => child.kill())
    },
  }
}

const busy = (cluster: string, holder: string | undefined): HoldfastError =>
  new HoldfastError('operation-busy', `Cluster ${cluster} is locked by ${holder || 'unknown'}`, {
    remedy: 'Rerun the command when that operation has finished.',
  })

const lost = (cluster: string, why: string): HoldfastError =>
  new HoldfastError('lock-lost', `This command lost its lock on ${cluster} and has stopped, because ${why}`, {
    remedy: `Check the plan with \`holdfast update cluster ${cluster}\`, then rerun the command to resume.`,
  })
