import { beforeAll, expect, test } from 'vitest'
import { kubectl, sh } from '../../e2e/support/administrator.ts'
import { ensure, isReady, nodes, type Target, targetIn } from '../../e2e/support/client.ts'
import { bootAgain, hostBed } from '../../e2e/support/host-bed.ts'
import { followAt, type OnLine } from '../../e2e/support/operator.ts'
import { startWriter } from '../../e2e/support/writer.ts'

/** Three masters that share an address, and two workers. */
const bed = hostBed('abcde')
const { start, run, host } = bed
let target: Target

const reboots = bootAgain(bed)

/** Prints the command's events, without repetitions. */
async function follow(words: readonly string[], onLine: OnLine = () => {}) {
  const lines: string[] = []
  const seen = new Set<string>()
  const result = await followAt(bed.computer, words, (line, kill) => {
    const text = line.slice(0, 300)
    if (!seen.has(text)) lines.push(`${new Date().toISOString().slice(11, 19)} ${text}`)
    seen.add(text)
    onLine(line, kill)
  })
  console.log(`${words.join(' ')}: ${result.code}\n${lines.join('\n')}`)
  return result
}

const reboot = (...words: string[]) => ['host', 'reboot', ...words]
const plannedHosts = async (words: string[]): Promise<string[]> =>
  JSON.parse(await run([...words, '--output=json'])).steps.flatMap((step) => step.nodes)
const cordoned = async () =>
  (await nodes(target)).filter(({ spec }) => 'unschedulable' in spec).map(({ metadata }) => metadata.name)
const mayReboot = (letter: string) =>
  sh(
    host(letter),
    'nsenter --target 1 --net /opt/holdfast/node /opt/holdfast/agent.cjs may-reboot || echo "exit $?"',
  )
const signalEtcd = (letter: string, signal: string) => sh(host(letter), `kill -${signal} $(pgrep -x etcd)`)

/** It has no files, and lets apt believe that kubectl came from a package. */
const installPackage = `
mkdir -p /tmp/package/DEBIAN; chmod 755 /tmp/package/DEBIAN
printf 'Package: kubectl\\nVersion: 1\\nArchitecture: all\\nMaintainer: test\\nDescription: test\\n' >/tmp/package/DEBIAN/control
dpkg-deb --build /tmp/package /tmp/package.deb; dpkg --install /tmp/package.deb`

beforeAll(async () => {
  const hosts = bed.hosts.map(({ name, ssh }, at) => ({ name, role: at < 3 ? 'master' : 'node', ...ssh }))
  const balancer = { kind: 'vip', address: bed.address(100) }
  const spec = { hosts, balancer, addons: { storage: false, metricsServer: false } }
  const file = await bed.declare(spec)
  await run(['create', '-f', file, '--accept-new-host-keys'])
  await run(['update', 'cluster', 'farm', '--yes'])
  await run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])
  target = {
    ...targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf')),
    server: `https://${balancer.address}:6443`,
  }
})

test('no request fails while all hosts are patched and rebooted, although the command is killed', async () => {
  await kubectl(host('a'), 'cordon', 'host-b')
  const patch = `echo "it's done" >>/root/patched`
  const words = reboot(
    '--all',
    '--max-unavailable=100%',
    `--patch=${patch}`,
    '--validation-timeout=4m',
    '--yes',
  )
  const writer = await startWriter(target, 10_000, { retriesOnce: true })
  const lockedAfterReboot: Promise<string>[] = []
  let hasRebootedMaster = false

  const killed = await follow(words, (line, kill) => {
    if (!line.includes('reboot-host master')) return
    if (hasRebootedMaster) kill()
    hasRebootedMaster ||= line.includes('rebooting')
  })
  const { code, said } = await follow(words, (line) => {
    if (line.includes('rebooting')) lockedAfterReboot.push(mayReboot(reboots[2]?.at(-1) ?? 'a').catch(String))
  })

  const writes = await writer.stop()
  console.log(JSON.stringify({ ...writes, slowAtMs: writes.slowAtMs.length, reboots }))
  expect([killed.code, code], said).toEqual([null, 0])
  expect.soft(writes.failures).toEqual([])
  expect(writes.lost).toEqual([])
  expect(reboots.slice(0, 2).sort()).toEqual(['host-d', 'host-e'])
  expect(reboots.slice(2).sort()).toEqual(['host-a', 'host-b', 'host-c'])
  for (const one of bed.hosts) expect(await sh(one, 'cat /root/patched')).toBe("it's done\n")
  expect(await Promise.all(lockedAfterReboot)).toEqual(Array(2).fill(expect.stringContaining('an operator')))
  expect(await cordoned()).toEqual(['host-b'])
  expect((await nodes(target)).every(isReady)).toBe(true)
  await run(['validate', 'cluster', 'farm', '--quick', '--wait=1m'])
  expect(await plannedHosts(words.slice(0, -1))).toHaveLength(5)
})

test('--if-needed reboots only a host that asks for it, and apt holds Kubernetes during the patch', async () => {
  reboots.length = 0
  expect(await plannedHosts(reboot('--all', '--if-needed'))).toEqual([])
  await sh(host('d'), 'touch /var/run/reboot-required')
  expect(await plannedHosts(reboot('--all', '--if-needed'))).toEqual(['host-d'])
  await sh(host('e'), installPackage)
  const patch = '--patch=apt-mark showhold >/root/held'

  const { code, said } = await follow(
    reboot('host-d', 'host-e', '--if-needed', '--max-unavailable=2', patch, '--yes'),
  )

  expect(code, said).toBe(0)
  expect(reboots).toEqual(['host-d'])
  expect(await sh(host('e'), 'cat /root/held')).toBe('kubectl\n')
  expect(await sh(host('e'), 'apt-mark showhold')).toBe('')
})

test('a host is not rebooted after a patch that fails or replaces kubelet', async () => {
  reboots.length = 0
  const fake = `printf '#!/bin/sh\\necho Kubernetes v1.99.0\\n' >/usr/sbin/kubelet; chmod +x /usr/sbin/kubelet`

  const failed = await follow(reboot('host-e', '--patch=echo no mirror; exit 7', '--yes'))
  const replaced = await follow(reboot('host-e', `--patch=${fake}`, '--yes'))
  const refused = await start(reboot('host-e', '--yes'))
  await sh(host('e'), 'rm /usr/sbin/kubelet')

  expect([failed.code, replaced.code, refused.code]).toEqual([1, 1, 2])
  expect(failed.said).toContain('no mirror')
  expect(replaced.said).toContain('replaced kubelet')
  expect(refused.said).toContain('would boot with 1.99.0')
  expect(reboots).toEqual([])
  await kubectl(host('a'), 'uncordon', 'host-e')
})

test('the first worker is upgraded alone', async () => {
  const due = '/etc/kubernetes/holdfast-upgrade/due'
  for (const letter of 'de') await host(letter).host.writeFile(due, '')

  const { code, said } = await follow(['upgrade', 'cluster', 'farm', '--max-unavailable=2', '--yes'])

  expect(code, said).toBe(0)
  const events = said.split('\n').filter((line) => line.includes('upgrade-node'))
  expect(events.flatMap((line) => /step-(started|finished)/.exec(line)?.[1] ?? [])).toEqual([
    ...['started', 'finished'],
    ...['started', 'finished'],
  ])
  for (const letter of 'de') await sh(host(letter), '[ ! -e "$1" ]', due)
})

test('a drain that a PodDisruptionBudget holds up ends without a reboot', async () => {
  reboots.length = 0
  await kubectl(
    host('a'),
    'run',
    'only',
    '--image=registry.k8s.io/pause:3.10.2',
    '--overrides={"spec":{"nodeName":"host-d"}}',
  )
  await ensure(target, '/apis/policy/v1/namespaces/default/poddisruptionbudgets', {
    metadata: { name: 'only' },
    spec: { minAvailable: 1, selector: { matchLabels: { run: 'only' } } },
  })
  await kubectl(host('a'), 'wait', '--for=condition=Ready', 'pod/only', '--timeout=60s')

  const { code, said } = await follow(reboot('host-d', '--drain-timeout=3s', '--yes'))

  expect(code, said).toBe(1)
  expect(said).toContain('PodDisruptionBudget default/only')
  expect(reboots).toEqual([])
})

test('kured may reboot a master that has transferred leadership', async () => {
  const leader = async (): Promise<string> => {
    const members = JSON.parse(await run(['etcd', 'status', 'farm', '--output=json']))
    return members.find(({ state }) => state === 'leader').machine
  }
  const before = await leader()

  expect(await mayReboot(before.slice(-1))).toBe('This host may reboot.\n')

  expect(await leader()).not.toBe(before)
  expect(await mayReboot('d')).toBe('This host may reboot.\n')
})

test('no master reboots while another one is down', async () => {
  reboots.length = 0
  const patch = '--patch=until [ -e /root/go ]; do sleep 0.2; done'
  let fault: Promise<unknown> | undefined

  const halted = await follow(reboot('host-a', patch, '--validation-timeout=10s', '--yes'), (line) => {
    if (line.includes('running the patch'))
      fault ??= signalEtcd('c', 'STOP').then(() => sh(host('a'), 'touch /root/go'))
  })
  await fault
  const answer = await mayReboot('a')
  const refused = await start(reboot('host-b', '--yes'))
  await signalEtcd('c', 'CONT')

  expect([halted.code, refused.code], halted.said + refused.said).toEqual([3, 2])
  expect(halted.said).toMatch(/rolling reboot stopped: .*host-c/)
  expect(answer).toMatch(/no quorum without host-a.*host-c\nexit 1/)
  expect(reboots).toEqual([])
})
