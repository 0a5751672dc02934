import { expect, test } from 'vitest'
import { silent } from '../../../src/base/events.ts'
import { openLocalCloud } from '../../../src/clouds/local/cloud.ts'
import { targetOf } from '../../e2e/support/client.ts'
import { nothingStale } from '../../e2e/support/expectations.ts'
import { holdfast, startHoldfast } from '../../e2e/support/holdfast.ts'
import { etcdctl, inside, inventory, machinesOf, tryInside } from '../../e2e/support/machines.ts'
import { clusterName, home } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** The brackets keep the pattern from matching the shell that runs it. */
const member = "-f '[l]isten-client-urls=[^ ]*:2379'"

/** Each of these takes a master's member away, and returns the function that brings it back. */
async function freeze(machine) {
  await inside(machine, `systemctl stop holdfast-agent kubelet && pkill -STOP ${member}`)
  return () => inside(machine, `pkill -CONT ${member} && systemctl start kubelet`)
}

async function loseCapacity(machine) {
  const group = (await inventory()).groups.find(({ name }) => name === machine.group)
  // Without assets, the group keeps its own.
  const cloud = openLocalCloud({ home: home(), storeUrl: home().storeUrl, assets: async () => undefined })
  const apply = (step) => cloud.apply(clusterName, { where: group.name, reason: 'a test', ...step }, silent)
  await apply({ action: 'terminate-machine', machine: machine.id, shrink: true })
  return () => apply({ action: 'set-group', group, userData: group.userData })
}

test.each([
  ['frozen members continue', freeze, 'has writes that the new data lacks'],
  ['a missing master starts with its old volumes', loseCapacity, 'has started in the meantime'],
])('a recovery stops if %s, and the new writes survive', async (title, takeAway, reason) => {
  await sharedCluster()
  const [source, second, third] = await machinesOf('master')
  const returns = [await freeze(second), await takeAway(third)]

  const running = startHoldfast(['recover', clusterName, '--from', source.id, '--yes'], 280_000)
  const preparing = new Promise((resolve) => running.onLine((line) => /Prepare etcd/.test(line) && resolve()))
  await Promise.race([preparing, running.done])
  const isStopped = async () => expect((await tryInside(source, `pgrep ${member}`)).code).toBe(1)
  await eventually('the source is stopped to be copied', 60_000, isStopped, 50)
  running.child.kill('SIGSTOP')
  try {
    await Promise.all(returns.map((bringBack) => bringBack()))
    await eventually('a write', 90_000, () => etcdctl(second, 'main', `put acknowledged '${title}'`))
  } finally {
    running.child.kill('SIGCONT')
  }
  const { code, err } = await running.done

  expect(code, err).toBe(1)
  expect(err).toContain(reason)
  const again = await holdfast(['recover', clusterName, '--yes'], 120_000)
  expect(again.err).toContain('needs no recovery')
  await mustBeWell()
  expect(await etcdctl(source, 'main', 'get acknowledged --print-value-only')).toBe(`${title}\n`)
  await nothingStale(targetOf(clusterName))
})
