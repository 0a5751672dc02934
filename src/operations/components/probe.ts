import { execFile } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { readdirSync, readFileSync, readlinkSync, statSync, writeSync } from 'node:fs'
import { get as getHttp } from 'node:http'
import { get as getHttps } from 'node:https'
import { basename } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ComponentFacts, Probed, ProbeRequest } from './protocol.ts'

/*
 * Runs on a machine, not here: its source is sent to the machine's Node on standard input, with a `ProbeRequest` as
 * argument. So it imports only Node and types, and works on machines of any version. It inspects the machine
 * directly, because the Kubernetes API and the state store may be down.
 */

/** Each poll reads the process list, and costs a starting apiserver a TLS handshake. */
const pollMs = 250
/** A busy apiserver may take seconds. A poll uses the shorter timeout, because it retries. */
const answerTimeoutMs = 5_000
const pollTimeoutMs = 1_500

function tryCall<T>(call: () => T): T | undefined {
  try {
    return call()
  } catch {
    return undefined
  }
}

const textOf = (path: string): string => tryCall(() => readFileSync(path, 'utf8')) ?? ''

/** A copy of the rule in src/base/system/process-owner.ts, which this file cannot import. */
const isStartedByRoot = (status: string, cgroup: string): boolean =>
  /(^|\n)Uid:(\t0){4}\n/.test(status) || /(^|\n)\d+:[^:\n]*:\/kubepods(\.slice)?\//.test(cgroup)

/**
 * User pods may run binaries with the same name. Only static pods have a UID without dashes, which is part of their
 * cgroup's name. The oldest counts, because a child has its parent's command line until it runs another program.
 */
function findProcess({ name, program, having, isUnit }: ComponentFacts): number | undefined {
  const shares = (pid: string, kind: string): boolean =>
    tryCall(() => readlinkSync(`/proc/${pid}/ns/${kind}`)) === readlinkSync(`/proc/self/ns/${kind}`)
  const found = readdirSync('/proc').filter((pid) => {
    const words = /^\d+$/.test(pid) ? textOf(`/proc/${pid}/cmdline`) : ''
    if (basename(words.split('\0')[0] ?? '') !== program || !words.includes(having)) return false
    const cgroup = textOf(`/proc/${pid}/cgroup`)
    if (!isStartedByRoot(textOf(`/proc/${pid}/status`), cgroup)) return false
    const isOurs = isUnit
      ? cgroup.includes(`/${name}.service`)
      : /pod[0-9a-f]{16}/.test(cgroup) && shares(pid, 'net')
    return isOurs || shares(pid, 'mnt')
  })
  return found.map(Number).sort((one, other) => startTicks(one) - startTicks(other))[0]
}

const manifestOf = (pod: string): string => textOf(`/etc/kubernetes/manifests/${pod}.yaml`)

/** kubeadm calls its only etcd just `etcd`. */
const podOf = (name: string): string => (name === 'etcd-main' && manifestOf('etcd') !== '' ? 'etcd' : name)

/** proc_pid_stat(5): field 22, in hundredths of a second since the host's boot. The second field may contain spaces. */
const startTicks = (pid: number): number =>
  Number(textOf(`/proc/${pid}/stat`).split(') ').at(-1)?.split(' ')[19]) || Number.POSITIVE_INFINITY

/** @throws RangeError if the process has exited. */
function startedAt(pid: number): string {
  const uptimeMs = Number(textOf('/proc/uptime').split(' ')[0]) * 1000
  return new Date(Date.now() - uptimeMs + startTicks(pid) * 10).toISOString()
}

function ask(
  url: string,
  timeoutMs = answerTimeoutMs,
  identity = {},
): Promise<{ status: number; text: string }> {
  return new Promise((resolve) => {
    const failed = (error: Error) => resolve({ status: 0, text: error.message })
    const get = url.startsWith('https:') ? getHttps : getHttp
    const options = {
      rejectUnauthorized: false,
      agent: false,
      ...identity,
      signal: AbortSignal.timeout(timeoutMs),
    }
    get(url, options, (answer) => {
      let text = ''
      answer.setEncoding('utf8')
      answer.on('data', (part: string) => {
        text += part
      })
      answer.on('end', () => resolve({ status: answer.statusCode ?? 0, text }))
      answer.on('error', failed)
    }).on('error', failed)
  })
}

/** On existing hosts, a component may have another port, and refuse anonymous requests. */
async function askHealth(name: string, health: string, timeoutMs?: number): ReturnType<typeof ask> {
  const url = new URL(health)
  url.port = /--secure-port=(\d+)/.exec(manifestOf(name))?.[1] ?? url.port
  const answer = await ask(url.href, timeoutMs)
  if (answer.status !== 401) return answer
  const pair = '/etc/kubernetes/pki/apiserver-kubelet-client'
  return ask(url.href, timeoutMs, { cert: textOf(`${pair}.crt`), key: textOf(`${pair}.key`) })
}

async function probe(facts: ComponentFacts, stoppedFolder: string, timeoutMs?: number): Promise<Probed> {
  const { name, health } = facts
  const found = findProcess(facts)
  const since = found && tryCall(() => startedAt(found))
  const pid = since ? found : undefined
  const mark = tryCall(() => statSync(`${stoppedFolder}/${name}`))
  const answer = pid && health ? await askHealth(name, health, timeoutMs) : undefined
  const ready = pid !== undefined && (answer === undefined || answer.status === 200)
  return {
    name,
    ready,
    ...(pid && since ? { pid, since } : {}),
    ...(answer && !ready ? { why: answer.text.trim().split('\n').at(-1) ?? '' } : {}),
    ...(mark ? { stoppedAt: mark.mtime.toISOString() } : {}),
  }
}

/** The newest log of the static pod: kubelet names it after the number of restarts. */
function newestLog(pod: string): { restarts: number; text: () => string } | undefined {
  const folders = (tryCall(() => readdirSync('/var/log/pods')) ?? []).filter(
    (name) =>
      // The node's name follows, which need not be the host's, and the UID, which has no dashes for a static pod.
      name.startsWith(`kube-system_${pod}-`) && /_[0-9a-f]+$/.test(name),
  )
  const files = folders.flatMap((folder) =>
    readdirSync(`/var/log/pods/${folder}`, { recursive: true, encoding: 'utf8' })
      .filter((file) => /\/\d+\.log$/.test(file))
      .map((file) => `/var/log/pods/${folder}/${file}`),
  )
  const newest = files
    .map((file) => ({ file, at: tryCall(() => statSync(file).mtimeMs) ?? 0 }))
    .sort((one, other) => other.at - one.at)[0]?.file
  return newest ? { restarts: Number.parseInt(basename(newest), 10), text: () => textOf(newest) } : undefined
}

const run = (file: string, args: string[]): Promise<string> =>
  new Promise((resolve) => {
    execFile(file, args, { timeout: 5_000 }, (_error, stdout) => resolve(stdout))
  })

async function describeUnit({ name }: ComponentFacts): Promise<Partial<Probed>> {
  const [version, restarts] = await Promise.all([
    run(name, ['--version']),
    run('systemctl', ['show', '--property=NRestarts', '--value', name]),
  ])
  const number = /\bv?(\d+\.\d+\.\d+)/.exec(version)?.[1]
  return { restarts: Number(restarts), ...(number ? { version: number } : {}) }
}

function describePod({ name, metrics }: ComponentFacts): Partial<Probed> {
  const log = newestLog(podOf(name))
  const version = /image"?: "?[^\s"]+:v?(\d+\.\d+\.\d+)/.exec(manifestOf(podOf(name)))?.[1]
  const hasLease = name !== 'kube-apiserver' && !metrics
  return {
    ...(log ? { restarts: log.restarts } : {}),
    ...(version ? { version } : {}),
    ...(hasLease ? { leads: /successfully acquired lease/i.test(log?.text() ?? '') } : {}),
  }
}

function membership(metrics: string): Partial<Probed> {
  const peers = [...metrics.matchAll(/^etcd_network_known_peers\{Local="(\w+)",Remote="(\w+)"\} 1$/gm)]
  const members = new Set(peers.flatMap(([, local, remote]) => [local, remote]))
  const is = (role: string): boolean => metrics.includes(`\netcd_server_is_${role} 1\n`)
  return { leads: is('leader'), members: members.size, isLearner: is('learner') }
}

function expiry(path: string): string | undefined {
  const text = textOf(path)
  // A kubeconfig holds its certificate in base64.
  const inline = /client-certificate-data: (\S+)/.exec(text)?.[1]
  const pem = inline ? Buffer.from(inline, 'base64').toString() : text
  return tryCall(() => new Date(new X509Certificate(pem).validTo).toISOString())
}

async function describe(facts: ComponentFacts, stoppedFolder: string, details = false): Promise<Probed> {
  const probed = await probe(facts, stoppedFolder)
  if (probed.pid === undefined) return probed
  if (facts.metrics) Object.assign(probed, membership((await ask(facts.metrics)).text))
  if (!details) return probed
  const more = await (facts.isUnit ? describeUnit(facts) : describePod(facts))
  const certificateExpires = facts.certificate && expiry(facts.certificate)
  return { ...probed, ...more, ...(certificateExpires ? { certificateExpires } : {}) }
}

async function main({ components, stoppedFolder, details, until }: ProbeRequest): Promise<Probed[]> {
  if (!until) return Promise.all(components.map((facts) => describe(facts, stoppedFolder, details)))
  const started = performance.now()
  const took = new Map<string, number>()
  for (;;) {
    const probed = await Promise.all(components.map((facts) => probe(facts, stoppedFolder, pollTimeoutMs)))
    const ms = Math.round(performance.now() - started)
    for (const { name, pid = 0, ready } of probed) {
      const isUp = until.running?.includes(name) ? pid !== 0 : ready
      const isSo = until.state === 'ended' ? pid === 0 : isUp && !until.not.includes(pid)
      if (!isSo) took.delete(name)
      else if (!took.has(name)) took.set(name, ms)
    }
    if (took.size === components.length || ms > until.timeoutMs) {
      return probed.map((one) => ({ ...one, ...(took.has(one.name) ? { ms: took.get(one.name) } : {}) }))
    }
    await sleep(pollMs)
  }
}

writeSync(1, JSON.stringify(await main(JSON.parse(process.argv[2] ?? '{}') as ProbeRequest)))
