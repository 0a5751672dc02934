import { beforeAll, expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { type Target, targetIn } from '../../e2e/support/client.ts'
import { hostBed } from '../../e2e/support/host-bed.ts'
import { readyPods } from '../../e2e/support/lived-in-workloads.ts'
import { probeArchive } from '../../e2e/support/probe.ts'
import { amidOtherChanges, cordoned, driver, faults, licence, moveIn, watchingShop } from './applications.ts'

/** One master and two workers, without internet access. Holdfast's test pods have to meet restricted Pod Security. */
const bed = hostBed('abc')
const { start, run, host } = bed
let target: Target

const patch = (hosts: string[], command: string, timeout: string) =>
  start([
    ...['host', 'reboot', ...hosts, '--if-needed', '--yes'],
    ...[`--patch=echo >>/root/patched; ${command}`, `--validation-timeout=${timeout}`],
  ])

beforeAll(async () => {
  const hosts = bed.hosts.map(({ name, ssh }, at) => ({ name, role: at === 0 ? 'master' : 'node', ...ssh }))
  const file = await bed.declare({
    hosts,
    podSecurity: 'restricted',
    addons: { storage: false, metricsServer: false },
  })
  await run(['create', '-f', file, '--accept-new-host-keys'])
  await run(['update', 'cluster', 'farm', '--yes'])
  await run(['validate', 'cluster', 'farm', '--quick', '--wait=2m'])
  await run(['load', 'image', await probeArchive(), '--name=farm'])
  for (const one of bed.hosts) await sh(one, `touch ${licence} ${driver}`)
  const server = `https://${host('a').address}:6443`
  target = { ...targetIn(await host('a').host.readFile('/etc/kubernetes/admin.conf')), server }
  await moveIn(target)
})

test.each(faults)('a patch that breaks $name stops at the first host, and can be undone', async (fault) => {
  await sh(host('c'), 'rm -f /root/patched')

  const stopped = await watchingShop(target, patch(['host-b', 'host-c'], fault.cause, '25s'))
  const held = await cordoned(target)
  const undone = await patch(['host-b'], fault.repair, '3m')

  console.log(stopped.said, undone.said)
  expect([stopped.code, stopped.fewest, held]).toEqual([3, 1, ['host-b']])
  expect(stopped.said).toMatch(fault.says)
  await sh(host('c'), '[ ! -e /root/patched ]')
  expect([undone.code, await cordoned(target)]).toEqual([0, []])
  for (const name of ['shop', 'till']) expect(await readyPods(target, name)).toHaveLength(2)
})

test('what others do meanwhile, and what was broken before, does not stop a harmless patch', async () => {
  const { code, said, fewest } = await watchingShop(
    target,
    amidOtherChanges(target, patch(['host-b', 'host-c'], 'true', '2m')),
  )

  console.log(said)
  expect([code, fewest]).toEqual([0, 1])
  expect(said).not.toMatch(/does not pass before|inconclusive|cannot be tested/)
  expect(said).toMatch(/redeployed.*shop\/Deployment\/released/)
})
