import { describe, expect, test } from 'vitest'
import { kubernetes } from '../../../src/base/constants.ts'
import { isReady, nodes, remove, targetOf } from '../../e2e/support/client.ts'
import { holdfast, mustRun } from '../../e2e/support/holdfast.ts'
import { idsOf, inside, machinesOf } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { usesRealImages } from '../../e2e/support/real-images.ts'
import { formerVersion } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { expectHealthy, localCalico } from './local-cluster.ts'
import { minutes } from './support.ts'

/** Waits until `validate` fails, and one of its failed checks matches. @returns that check's reason */
const untilValidateFails = (pattern: RegExp): Promise<string> =>
  eventually(
    `validate fails with ${pattern}`,
    3 * minutes,
    async () => {
      const { code, out, err } = await holdfast(['validate', 'cluster', clusterName, '--quick', '-o', 'json'])
      const { checks }: { checks: { name: string; ok: boolean; reason: string }[] } = JSON.parse(out)
      const failed = checks.filter(({ ok }) => !ok).map(({ name, reason }) => `${name}: ${reason}`)
      const found = failed.find((line) => pattern.test(line))
      expect(found, `the failed checks: ${failed.join('\n')}`).toBeDefined()
      expect(code, err).toBe(3)
      return found
    },
    3_000,
  )

/** Each case builds on the one before. */
describe.runIf(usesRealImages)('Calico from the preset', { timeout: 20 * minutes }, () => {
  const create = localCalico()

  test('connects the pods of a new cluster, and enforces policies', () => create(formerVersion))

  test('fails validate if calico-node crashes on a Ready node', async () => {
    const [worker] = await machinesOf('node')
    // calico-node exits if it cannot write this file. Unlike a deleted pod, a killed one sets no node condition.
    const file = '/var/lib/calico/nodename'
    await inside(worker, `mv ${file} ${file}.kept && mkdir ${file} && pkill -KILL -x runsvdir`)

    await untilValidateFails(new RegExp(`^system-components: .*calico-node on ${worker.id} is crashing`))
    await untilValidateFails(/^charts: .*calico-node/)

    expect((await nodes(targetOf(clusterName))).map(isReady)).toEqual([true, true])
    await inside(worker, `rmdir ${file} && mv ${file}.kept ${file}`)
    await mustRun(['validate', 'cluster', clusterName, '--wait=6m'], 7 * minutes)
  })

  test('survives an upgrade to the next minor version', async () => {
    await mustRun(['upgrade', 'cluster', clusterName, '--yes'], 15 * minutes)

    const versions = (await nodes(targetOf(clusterName))).map(({ status }) => status.nodeInfo.kubeletVersion)
    expect(versions).toEqual(Array(2).fill(`v${kubernetes.defaultVersion}`))
    await expectHealthy('upgraded')
  })

  test('survives the replacement of a worker, which validate asks for once its Node was recreated', async () => {
    const [worker] = await idsOf('node')
    await remove(targetOf(clusterName), `/api/v1/nodes/${worker}`)
    const reason = await untilValidateFails(new RegExp(`${worker}: recreated Node`))
    const [, command] = /`\S*holdfast (delete instance .*?)`/.exec(reason) ?? []

    await mustRun([...command.split(' '), '--name', clusterName, '--yes'], 10 * minutes)

    expect(await idsOf('node')).not.toContain(worker)
    await expectHealthy('replaced')
  })
})
