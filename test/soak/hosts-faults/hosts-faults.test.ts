import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect, test } from 'vitest'
import { initPid, killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { apiserverPort, loadBalancer } from '../../aws-emulator/load-balancer.ts'
import { kubectl, sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { call, get, type Target, targetIn } from '../../e2e/support/client.ts'
import { lenient } from '../../e2e/support/drills.ts'
import { nothingLost } from '../../e2e/support/expectations.ts'
import { convertTo, expectOnlyDataLeft, hostBed } from '../../e2e/support/host-bed.ts'
import { expectMasterVerdict } from '../../e2e/support/inspector.ts'
import { kubeadmCluster } from '../../e2e/support/kubeadm-cluster.ts'
import { followAt } from '../../e2e/support/operator.ts'
import { leaderFirst, mastersOf } from '../../e2e/support/pool.ts'
import { allowOnBridge, restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { startWriter } from '../../e2e/support/writer.ts'

/** Faults during and after the conversion of a kubeadm cluster. */
const bed = hostBed('abcde')
const { host, address, start, run } = bed
let old: Target

const works = () => run(['validate', 'cluster', 'shop', '--quick', '--wait', '3m'])

async function members(): Promise<string> {
  const found: { machine: string }[] = JSON.parse(await run(['etcd', 'status', 'shop', '-o', 'json']))
  return found
    .map(({ machine }) => machine.at(-1))
    .sort()
    .join('')
}

const inSystem = (...words: string[]) => kubectl(host('a'), '--namespace=kube-system', ...words)
const dnsSpec = async () =>
  (await get<{ spec: object }>(old, '/apis/apps/v1/namespaces/kube-system/deployments/coredns')).spec

async function crowdCoreDns(): Promise<void> {
  const workers = bed.hosts.slice(1).map(({ name }) => name)
  await inSystem('cordon', ...workers)
  await inSystem('set', 'env', 'deployment/coredns', 'EDITED=yes')
  await inSystem('rollout', 'status', 'deployment/coredns')
  await inSystem('uncordon', ...workers)
}

beforeAll(async () => {
  await allowOnBridge(bed.home, apiserverPort)
  old = targetIn(await kubeadmCluster(bed.hosts))
  await crowdCoreDns()
  await run(bed.adoption())
})

test('a conversion is killed in each of its steps, continues, and spreads CoreDNS without editing it', async () => {
  const before = await dnsSpec()
  const writer = await startWriter(old)
  const killedIn = new Set<string>()
  let said = ''

  for (let code: number | null = null; code !== 0; ) {
    let timer: NodeJS.Timeout | undefined
    const ran = await start(convertTo('abc'), (line, kill) => {
      const step = /^ *[\d.]+s {2}([A-Z]\w+ \w+)/.exec(line)?.[1]
      if (timer || !step || killedIn.has(step)) return
      killedIn.add(step)
      timer = setTimeout(kill, 500)
    })
    code = ran.code
    said += ran.said
    expect(code === 0 || (code === null && timer !== undefined), ran.said).toBe(true)
  }

  const writes = await writer.stop()
  console.log([...killedIn], writes)
  expect(killedIn.size).toBeGreaterThanOrEqual(6)
  nothingLost(writes, 100)
  expect(await members()).toBe('abc')
  // A short step may end between the start of another one and the kill.
  expect(said).toContain('Spread CoreDNS')
  expect(await dnsSpec()).toEqual(before)
  await expectMasterVerdict(old, 'yes')
})

test('the agents reveal a leftover etcd member to inspect', async () => {
  const peer = `https://${address(99)}:2380`
  const etcdctl = (script: string) => eventually(script, 60_000, () => withEtcdctl(host('a'), script))

  await etcdctl(`etcdctl member add ghost --peer-urls=${peer}`)

  await expectMasterVerdict(old, 'no').finally(() =>
    etcdctl(`etcdctl member remove "$(etcdctl member list | grep -F ${peer} | cut -d, -f1)"`),
  )
})

test("without its data, a master's etcd does not start, and rejoins on request", async () => {
  await sh(host('c'), 'mv /var/lib/etcd /var/lib/not-mounted')
  await restartHost(bed.home, host('c'))

  await eventually('validate names it', 120_000, async () =>
    expect((await start(['validate', 'cluster', 'shop', '--quick'])).said).toContain('host-c lost its data'),
  )
  await sh(host('c'), '[ ! -e /var/lib/etcd/member ]')

  await run(['update', 'cluster', 'shop', '--yes'])
  await works()
})

test('watches through the apiserver of a member that hangs are cut, and no others', async () => {
  const throughB = { ...old, server: `https://${host('b').address}:6443` }
  const [path, watches] = ['/api/v1/namespaces/default/secrets?watch=1&timeoutSeconds=60', 30]
  let cut = 0
  for (let count = 0; count < watches; count++) {
    call(throughB, 'GET', path, undefined, 90_000).catch(() => cut++)
    await sleep(50)
  }

  await sh(host('c'), 'pkill -STOP -x etcd')

  await eventually('watches are cut', 45_000, async () => expect(cut).toBeGreaterThan(0))
  expect(cut).toBeLessThan(watches)
  await sh(host('c'), 'pkill -CONT -x etcd')
  await works()
})

test('components stop, even if kubelet restarts, but none that a quorum needs', async () => {
  const component = (...words: string[]) => ['component', ...words, '--name', 'shop']
  await run(component('stop', 'kube-scheduler', '--on', 'host-c'))
  await run(component('stop', 'kubelet', '--on', 'host-d'))
  const isRunning = (index: number, program: string) =>
    bed.hosts[index]?.host.run(['pgrep', '-x', program]).then(
      () => true,
      () => false,
    )
  await bed.hosts[2]?.host.run(['systemctl', 'restart', 'kubelet'])
  await bed.hosts[3]?.host.run(['systemctl', 'start', 'kubelet'])

  const refused = await start(component('stop', 'etcd', '--on', 'host-a', '--on', 'host-b'))

  expect(refused).toMatchObject({ code: 1 })
  expect(refused.said).toContain('--force')
  expect([await isRunning(2, 'kube-scheduler'), await isRunning(3, 'kubelet')]).toEqual([false, false])
  expect(await run(component('start'))).toMatch(/host-c +kube-scheduler +ready/)
  expect([await isRunning(2, 'kube-scheduler'), await isRunning(3, 'kubelet')]).toEqual([true, true])
})

/** As kubelet reaches the API: ten requests in a row, each on its own connection. */
function askOften(tries: number): string {
  const ask = 'kubectl --kubeconfig=/etc/kubernetes/kubelet.conf --request-timeout=2s get --raw /version'
  return `for _ in $(seq 10); do ${Array(tries).fill(ask).join(' || ')}; done`
}

test.each(['per-node', 'vip', 'nginx', 'external'] as const)(
  'behind the balancer %s, workers get past an apiserver that hangs or is killed',
  async (kind) => {
    const mine = loadBalancer(
      () => [...'abc'].map((letter) => host(letter).address),
      () => true,
    )
    mine.listen(apiserverPort, address(1))
    const value = { 'per-node': '', vip: `=${address(100)}`, nginx: '=host-d', external: `=${address(1)}` }[
      kind
    ]
    const signal = (name: string) => host('b').host.run(['sh', '-c', `kill -${name} $(pidof kube-apiserver)`])
    try {
      await run(['host', 'convert', 'shop', '--balancer', kind + value, '--yes'])

      for (const name of ['STOP', 'KILL']) {
        await signal(name)
        // nginx has no health checks, and the kernel accepts connections for a process that hangs.
        const tries = kind === 'nginx' && name === 'STOP' ? 2 : 1
        const began = performance.now()
        await eventually(`requests succeed after ${name}`, 15_000, () =>
          host('e').host.run(['sh', '-ec', askOften(tries)]),
        )
        console.log(`${kind}, ${name}: ${Math.round(performance.now() - began)} ms`)
      }

      await works()
      if (kind === 'external') await run(['host', 'convert', 'shop', '--balancer', 'per-node', '--yes'])
    } finally {
      await signal('CONT').catch(() => {})
      mine.close()
    }
  },
)

test('a drill restarts the host of the etcd leader, and nothing is lost', async () => {
  const [leader, other] = await leaderFirst([...'abc'].map(host))
  const writer = await startWriter({ ...old, server: `https://${other.address}:6443` }, 10_000)

  const drill = start(['drill', 'run', 'kill-master', '--on=leader', '--yes', '--output=json', ...lenient])
  await eventually('it is down', 90_000, async () => expect(await initPid(leader.machine)).toBeFalsy())
  // Other hosts would boot by themselves.
  await restartHost(bed.home, leader)

  const { code, out, said } = await drill
  expect(code, said).toBe(0)
  const [{ judgement, consistency, verdict }] = JSON.parse(out).reports
  expect(judgement).toEqual({ passed: true, reasons: [] })
  expect(consistency.linearizable).toBe('yes')
  expect(verdict.longestGapMs).toBeLessThan(10_000)
  nothingLost(await writer.stop(), 100)
  expect(await members()).toBe('abc')
})

test('three masters become five, although a new one dies halfway, and three again', async () => {
  const writer = await startWriter(old)
  let dying: Promise<unknown> | undefined
  const broken = await followAt(bed.computer, convertTo('abcde'), (line) => {
    if (line.includes('replicating data to host-d')) dying ??= killMachine(bed.home, host('d').machine)
  })
  await dying
  expect(broken.code, broken.said).toBeGreaterThan(0)
  await restartHost(bed.home, host('d'))

  await run(convertTo('abcde'))
  expect(await members()).toBe('abcde')
  await run(convertTo('abc'))

  expect(await members()).toBe('abc')
  nothingLost(await writer.stop(), 100)
})

test('a dead master is replaced by the host that the operator names', async () => {
  const writer = await startWriter(old)
  await killMachine(bed.home, host('c').machine)
  await sleep(5_000)
  expect((await start(['validate', 'cluster', 'shop', '--quick'])).said).toContain(
    'holdfast host replace host-c',
  )
  for (const wrong of ['host-b', 'host-x'])
    expect(await start(['host', 'replace', 'host-c', wrong, '--yes'])).toMatchObject({ code: 2 })

  await run(['host', 'replace', 'host-c', 'host-e', '--yes'])

  await works()
  expect(await members()).toBe('abe')
  nothingLost(await writer.stop(), 100)
})

test('a dead master that a conversion replaced returns as a worker, and a reset leaves only its data', async () => {
  await killMachine(bed.home, host('e').machine)
  await sleep(5_000)
  await run(convertTo('abd'))
  await restartHost(bed.home, host('e'))

  await run(convertTo('abd'))

  expect(await mastersOf(old)).toEqual(['host-a', 'host-b', 'host-d'])
  await works()

  await run(['host', 'reset', 'host-e', '--yes'])

  await expectOnlyDataLeft(host('e'))
})
