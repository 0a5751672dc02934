import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { call } from '../../e2e/support/client.ts'
import { healingBed } from '../../e2e/support/healing-bed.ts'
import { followAt } from '../../e2e/support/operator.ts'
import { outages } from '../../e2e/support/outages.ts'
import { votersOf } from '../../e2e/support/pool.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** Where agents and `recover` must hold back. */
const farm = healingBed({ agents: { dryRun: true } })
const { bed } = farm
const timeout = 900_000

test('in a dry run, agents report a repair and a failover, and act once it ends', {
  timeout,
}, async () => {
  const { masters, spare } = await farm.untilWhole()
  const [broken, other] = masters
  const voters = await votersOf(other)

  await sh(spare, 'pkill -STOP -x kubelet')
  await farm.validated(/host-d: .*would restart kubelet/)
  await sh(spare, 'grep -q "State:.T" /proc/$(pgrep -x kubelet)/status; pkill -CONT -x kubelet')
  await killMachine(bed.home, broken.machine)
  await farm.validated(/would change etcd's members/)
  await sleep(10_000)
  expect(await votersOf(other)).toEqual(voters)

  await restartHost(bed.home, broken)
  await farm.untilWhole()
  await bed.run(['replace', '-f', await bed.declare({ ...farm.spec, agents: { dryRun: false } })])
  await bed.run(['update', 'cluster', 'farm', '--yes'])

  await sh(spare, 'systemctl stop kubelet')
  await eventually('it is restarted', 60_000, () => sh(spare, 'systemctl is-active kubelet'))
})

test('a spare that gives up raises the alert, until its kubelet runs again', { timeout }, async () => {
  const { masters, spare } = await farm.untilWhole()
  const folder = await bed.newFolder()
  await bed.run(['export', 'monitoring', 'farm', '--folder', folder, '--force'])
  const [cert, key] = ['crt', 'key'].map((kind) => readFileSync(join(folder, `client.${kind}`), 'utf8'))
  async function alerts() {
    const scraped = masters.map(({ address }) => {
      const agent = {
        ...farm.client,
        cert,
        key,
        server: `https://${address}:10270`,
        servername: 'kubernetes',
      }
      return call(agent, 'GET', '/metrics/holdfast')
    })
    return (await Promise.all(scraped)).flatMap(({ body }) => body.match(/part="automatic [^"]+"/g) ?? [])
  }

  // The first restart has no effect. The other two would take three minutes.
  await sh(spare, 'systemctl mask --runtime --now kubelet')
  await eventually('the first attempt', 60_000, () =>
    sh(spare, 'grep lastAttemptMs /run/holdfast/attempts.json'),
  )
  await sh(spare, `sed -i 's/":1}/":3}/' /run/holdfast/attempts.json; systemctl restart holdfast-agent`)

  await eventually('one master reports it', 120_000, async () =>
    expect(await alerts()).toEqual([`part="automatic actions on ${spare.name}"`]),
  )
  await farm.validated(/gave up after 3 attempts to restart kubelet/)
  await sh(spare, 'systemctl unmask --runtime kubelet; systemctl start kubelet')
  await eventually('it ends', 90_000, async () => expect(await alerts()).toEqual([]))
})

test.each([
  ['quorum returns', false, 'etcd has quorum again'],
  ['quorum returns for a moment', true, 'has writes that the new data lacks'],
])('a recovery stops if %s, and the new writes survive', { timeout }, async (title, isBrief, reason) => {
  const [source, ...others] = (await farm.untilWhole()).masters
  const onOthers = (script) => Promise.all(others.map((host) => sh(host, script)))
  const stop = 'systemctl stop holdfast-agent kubelet; pkill -KILL -x etcd'
  const [{ id }] = JSON.parse(await bed.run(['backup', 'create', 'farm', '--output=json']))
  await onOthers(stop)

  let isPaused = false
  const paused = Promise.withResolvers()
  const running = followAt(bed.computer, ['recover', 'farm', `--from=${id}`, '--yes'], (line, kill) => {
    if (!line.includes('Prepare the new data') || isPaused) return
    isPaused = true
    kill('SIGSTOP')
    paused.resolve(() => kill('SIGCONT'))
  })
  const resume = await Promise.race([paused.promise, running.then(({ said }) => expect.unreachable(said))])
  try {
    await onOthers('systemctl start kubelet')
    await eventually('a write', 120_000, () => withEtcdctl(source, `etcdctl put acknowledged '${title}'`))
    if (isBrief) await onOthers(stop)
  } finally {
    resume()
  }
  const { code, said } = await running
  await onOthers('systemctl start kubelet holdfast-agent')

  expect(code, said).toBe(1)
  expect(said).toContain(reason)
  await farm.untilWhole()
  expect(await withEtcdctl(source, 'etcdctl get acknowledged --print-value-only')).toBe(`${title}\n`)
})

test('`recover` skips unmounted disks only with --gone', {
  timeout,
}, async () => {
  const site = { home: bed.home, ...(await farm.untilWhole()) }
  await withEtcdctl(site.masters[2], 'etcdctl put acknowledged last')
  await outages['late disks'].cause(site)

  const refused = await bed.start(['recover', 'farm', '--yes', '--output=json'])
  expect(JSON.parse(refused.out).error.code).toBe('disk-not-mounted')
  const gone = site.masters.slice(0, 2).map(({ name }) => name)
  const { code, said } = await bed.start(['recover', 'farm', `--gone=${gone}`, '--yes'])

  expect(code, said).toBe(0)
  expect(said).toContain('Never mount that disk there again')
  await farm.untilWhole()
  expect(await withEtcdctl(site.masters[0], 'etcdctl get acknowledged --print-value-only')).toBe('last\n')
})
