import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { sh } from '../../e2e/support/administrator.ts'
import { call } from '../../e2e/support/client.ts'
import { healingBed } from '../../e2e/support/healing-bed.ts'
import { votersOf } from '../../e2e/support/pool.ts'
import { eventually } from '../../e2e/support/wait.ts'

/** Where agents must hold back. */
const farm = healingBed()
const { bed } = farm
const timeout = 900_000

async function setDryRun(dryRun: boolean): Promise<void> {
  await bed.run(['replace', '-f', await bed.declare({ ...farm.spec, agents: { dryRun } })])
  await bed.run(['update', 'cluster', 'farm', '--yes'])
}

test('in a dry run, agents report a repair and a failover, and act once it ends', {
  timeout,
}, async () => {
  const { masters, spare } = await farm.untilWhole()
  const [broken, other] = masters
  const voters = await votersOf(other)
  await setDryRun(true)

  await sh(spare, 'pkill -STOP -x kubelet')
  await farm.validated(new RegExp(`${spare.name}: .*would restart kubelet`))
  await sh(spare, 'grep -q "State:.T" /proc/$(pgrep -x kubelet)/status; pkill -CONT -x kubelet')
  await sh(broken, 'pkill -STOP -x etcd')
  await farm.validated(/would change etcd's members/)
  await sleep(10_000)
  expect(await votersOf(other)).toEqual(voters)

  await sh(broken, 'pkill -CONT -x etcd')
  await farm.untilWhole()
  await setDryRun(false)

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
