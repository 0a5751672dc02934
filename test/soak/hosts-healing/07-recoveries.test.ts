import { expect, test } from 'vitest'
import { killMachine } from '../../../src/clouds/local/machine/machine.ts'
import { sh, withEtcdctl } from '../../e2e/support/administrator.ts'
import { ensure, get } from '../../e2e/support/client.ts'
import { healingBed } from '../../e2e/support/healing-bed.ts'
import { followAt } from '../../e2e/support/operator.ts'
import { outages } from '../../e2e/support/outages.ts'
import { restartHost } from '../../e2e/support/ssh-hosts.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** Recoveries that could lose writes. */
const farm = healingBed()
const { bed } = farm
const timeout = 900_000
const configMaps = '/api/v1/namespaces/default/configmaps'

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

test('two masters that a recovery left out return with a quorum of their own, and give it up', {
  timeout,
}, async () => {
  const [, ...gone] = (await farm.untilWhole()).masters
  for (const { machine } of gone) await killMachine(bed.home, machine)
  expect(await bed.start(['recover', 'farm', '--yes'])).toMatchObject({ code: 4 })
  await bed.run(['recover', 'farm', `--gone=${gone.map(({ name }) => name)}`, '--yes'])
  await eventually('a write', 60_000, () =>
    ensure(farm.client, configMaps, { metadata: { name: 'recovered' } }),
  )

  await Promise.all(gone.map((one) => restartHost(bed.home, one)))

  // The agent's event is no sign, because it is left out if the host had the same one minutes ago.
  const remains = 'ls /etc/kubernetes/manifests /var/lib/etcd; ps -e -o comm'
  for (const one of gone)
    await eventually(`${one.name} has ended its control plane`, 180_000, async () =>
      expect(await sh(one, remains)).not.toMatch(/^(etcd|kube-apiserver|member$)/m),
    )
  await bed.run(['update', 'cluster', 'farm', '--yes'])
  await farm.untilWhole()
  for (let count = 0; count < 10; count += 1) await get(farm.client, `${configMaps}/recovered`)
  await bed.run(['validate', 'cluster', 'farm', '--wait=2m'])
  expect(JSON.parse(await bed.run(['update', 'cluster', 'farm', '--output=json']))).toMatchObject({
    steps: [],
  })
})
