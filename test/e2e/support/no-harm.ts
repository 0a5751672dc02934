import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect } from 'vitest'
import { sh } from './administrator.ts'
import { call } from './client.ts'
import { healingBed } from './healing-bed.ts'
import { type Outage, outages, type Site } from './outages.ts'
import { leaderFirst } from './pool.ts'
import type { TestHost } from './ssh-hosts.ts'
import { eventually } from './wait.ts'
import { startWriter } from './writer.ts'

const programs = ['kubelet', 'etcd', 'kube-apiserver', 'kube-scheduler', 'kube-controller-manager']

/** Agents find it before the real one. */
const loggingSystemctl = `#!/bin/sh
case "$(readlink /proc/$PPID/exe) $*" in *node\\ *start*kubelet*) echo "$*" >>/root/kubelet-restarts ;; esac
exec /usr/bin/systemctl "$@"
`

const countKubeletRestarts = 'cat /root/kubelet-restarts 2>/dev/null | wc -l'

export const kubeletRestartsOn = async (host: TestHost): Promise<number> =>
  Number(await sh(host, countKubeletRestarts))

interface Process {
  pid: string
  /** A controller exits by itself when a busy API lets its lease expire. */
  lostLeases: number
  /** Only systemctl can be watched from outside, so for a pod this relies on the agent's log. */
  byAgent: number
}

async function processOn(host: TestHost, program: string): Promise<Process> {
  const events = program === 'kube-apiserver' ? 'ApiserverRestarted|CertificatesRe' : 'CertificatesRe'
  const script = `echo "$(pgrep -o -x ${program.slice(0, 15)} || echo none)"
cat /var/log/pods/*${program}*/*/*.log 2>/dev/null | grep -ci 'leaderelection lost' || :
${program === 'kubelet' ? countKubeletRestarts : `journalctl --unit=holdfast-agent | grep -cE '${events}' || :`}`
  const [pid, lostLeases, byAgent] = (await sh(host, script)).split('\n')
  return { pid, lostLeases: Number(lostLeases), byAgent: Number(byAgent) }
}

/** A host that is off has none. */
const processesOn = (host: TestHost): Promise<Process[]> =>
  Promise.all(programs.map((program) => processOn(host, program))).catch(() => [])

/** Causes them in this order, and removes them in the opposite one. */
const together = (all: Outage[]): Outage => ({
  async cause(site) {
    for (const one of all) await one.cause(site)
  },
  async remove(site) {
    for (const one of all.toReversed()) await one.remove(site)
  },
  breaks: (host, site) => all.flatMap((one) => one.breaks?.(host, site) ?? []),
})

interface Trial {
  /** At least. Agents restart a kubelet after 15 s. */
  lastsMs?: number
  /** Further checks at the end of the outage, with the output of `validate`. */
  during?(said: string, site: Site): unknown
  after?(site: Site): unknown
}

/** Three masters and a spare, on which each outage must pass without harm from the agents. */
export function outageBed() {
  const farm = healingBed()
  const { bed } = farm
  beforeAll(async () => {
    for (const { host } of bed.hosts)
      await host.writeFile('/usr/local/sbin/systemctl', loggingSystemctl, { mode: 0o755 })
  })
  const isApiUp = async (): Promise<boolean> => {
    for (const _ of bed.hosts) {
      const answer = await call(farm.client, 'GET', '/api/v1/namespaces/default').catch(() => undefined)
      if (answer?.status === 200) return true
    }
    return false
  }

  async function validate(): Promise<string> {
    const wasUp = await isApiUp()
    const { code, said } = await bed.start(['validate', 'cluster', 'farm', '--quick'])
    console.log(said)
    if (!wasUp && !(await isApiUp())) expect.soft(code, `the API is down, but: ${said}`).not.toBe(0)
    return said
  }

  function expectNoHarm(outage: Outage, site: Site, before: Process[][], after: Process[][]): void {
    for (const [at, host] of bed.hosts.entries())
      for (const [index, old] of before[at].entries()) {
        const [program, now] = [programs[index], after[at][index]]
        const what = `${program} on ${host.name}`
        if (outage.breaks?.(host, site).includes(program))
          expect.soft(now.byAgent - old.byAgent, what).toBeLessThanOrEqual(3)
        // A kubelet that has just booted may exit until its runtime is up.
        else if (program !== 'kubelet' && now.lostLeases === old.lostLeases)
          expect.soft(now.pid, `healthy ${what}`).toBe(old.pid)
      }
  }

  async function withstand(names: (keyof typeof outages)[], { lastsMs = 50_000, during, after }: Trial = {}) {
    const outage = together(names.map((name) => outages[name]))
    const { masters, spare } = await farm.untilWhole()
    const site = { home: bed.home, masters: await leaderFirst(masters), spare }
    const writer = await startWriter(farm.client, 5_000)
    await sleep(2_000)

    const restarts = await Promise.all(bed.hosts.map(kubeletRestartsOn))
    await outage.cause(site)
    try {
      const before = await Promise.all(bed.hosts.map(processesOn))
      await sleep(5_000)
      await writer.stop({ keep: true })
      await sleep(lastsMs - 5_000)
      const said = await validate()
      expectNoHarm(outage, site, before, await Promise.all(bed.hosts.map(processesOn)))
      await during?.(said, site)
    } finally {
      await outage.remove(site)
    }

    const removedMs = performance.now()
    // kubelet retries a crashed container at least every five minutes.
    await farm.untilWhole(360_000)
    const writes = await eventually('the API takes writes', 240_000, () => writer.stop(), 3_000)
    console.log(
      `${names.join(', ')}: whole again after ${Math.round((performance.now() - removedMs) / 1000)} s`,
    )
    for (const [at, host] of bed.hosts.entries())
      if (!outage.breaks?.(host, site).includes('kubelet'))
        expect.soft(await kubeletRestartsOn(host), `healthy kubelet on ${host.name}`).toBe(restarts[at])
    expect(writes.acknowledged).toBeGreaterThan(0)
    expect(writes.lost).toEqual([])
    await after?.(site)
  }

  return { farm, withstand }
}
