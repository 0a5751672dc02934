import { expect, test } from 'vitest'
import { targetOf } from '../../e2e/support/client.ts'
import { nothingStale } from '../../e2e/support/expectations.ts'
import { holdfast, startHoldfast } from '../../e2e/support/holdfast.ts'
import { etcdctl, inside, machinesOf, tryInside } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** The brackets keep the pattern from matching the shell that runs it. */
const member = "-f '[l]isten-client-urls=[^ ]*:2379'"

test('a recovery stops if the other members regain quorum, and their writes survive', async () => {
  await sharedCluster()
  const [source, ...others] = await machinesOf('master')
  const onOthers = (script) => Promise.all(others.map((machine) => inside(machine, script)))
  await onOthers(`systemctl stop holdfast-agent && pkill -STOP ${member}`)

  const running = startHoldfast(['recover', clusterName, '--from', source.id, '--yes'], 280_000)
  const isStopped = async () => expect((await tryInside(source, `pgrep ${member}`)).code).toBe(1)
  await eventually('the source is stopped to be copied', 120_000, isStopped, 50)
  running.child.kill('SIGSTOP')
  try {
    await onOthers(`pkill -CONT ${member}`)
    await eventually('a write', 20_000, () => etcdctl(others[0], 'main', 'put acknowledged yes'))
  } finally {
    running.child.kill('SIGCONT')
  }
  const { code, err } = await running.done

  expect(code, err).toBe(2)
  const again = await holdfast(['recover', clusterName, '--yes'], 120_000)
  expect(again.err).toContain('needs no recovery')
  await mustBeWell()
  expect(await etcdctl(source, 'main', 'get acknowledged --print-value-only')).toBe('yes\n')
  await nothingStale(targetOf(clusterName))
})
