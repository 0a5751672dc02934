import { once } from 'node:events'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { askJson, mustRun, startHoldfast } from '../../e2e/support/holdfast.ts'
import { follower, leads, machinesOf } from '../../e2e/support/machines.ts'
import { clusterName } from '../../e2e/support/place.ts'
import { mustBeWell, sharedCluster } from '../../e2e/support/state.ts'
import { eventually } from '../../e2e/support/wait.ts'
import { expectUsable, useBrowser } from '../../features/web/browser.ts'

const open = useBrowser()
let ui: ReturnType<typeof startHoldfast>
let url: string

beforeAll(async () => {
  await sharedCluster()
  ui = startHoldfast(['ui', clusterName], 30 * 60_000)
  url = String((await once(ui.child.stdout, 'data'))[0]).trim()
})

afterAll(async () => {
  ui.child.kill('SIGINT')
  expect((await ui.done).code).toBe(0)
})

const timeout = 180_000
const heading = (level: number) => (page, name: RegExp) =>
  page
    .getByRole('heading', { level, name })
    .waitFor({ timeout })
    .catch(async () => expect.fail(`No ${name} in:\n${await page.getByRole('main').textContent()}`))
const [headline, outcome] = [heading(1), heading(2)]
const whole = /^Can lose 1 more master/

/** A button waits until it is no longer refused. */
async function press(page, machine: string, name: string): Promise<void> {
  const card = page.getByRole('article', { name: machine })
  if ((await card.locator('details').getAttribute('open')) === null) await card.getByText('Actions').click()
  await card.getByRole('button', { name }).click()
  if (name.startsWith('Stop')) await page.getByRole('dialog').getByRole('button', { name }).click()
}

test('the web UI shows the cluster, and a drill from its start to its verdict', async () => {
  const page = await open(url)
  await headline(page, whole)
  for (const { id } of await machinesOf('master')) await page.getByRole('article', { name: id }).waitFor()
  for (const text of [/\d+ days left/, 'No changes are pending']) await page.getByText(text).first().waitFor()
  await expectUsable(page, 'whole')

  await page.getByRole('combobox').selectOption('kill-master')
  // On a busy host, the button may be refused for a moment just when it is pressed.
  await eventually('the page asks', timeout, async () => {
    if (!(await page.getByRole('dialog').isVisible()))
      await page.getByRole('button', { name: 'Run drill' }).click()
    await page.getByRole('dialog').waitFor({ timeout: 5_000 })
  })
  await page.getByRole('dialog').getByRole('button', { name: /^Run/ }).click()

  await page.getByText(/^[1-9]\d* writes, \d+ failed/).waitFor()
  await page
    .getByText(/^The load balancer stops routing to master/)
    .first()
    .waitFor()
  await headline(page, /^Recovering: waiting for the apiserver/)
  await expectUsable(page, 'drill')
  // The host is shared, so a limit may be missed.
  await outcome(page, /^Drill: .*: (done|exceeded a limit|failed)/)
  expect(await page.getByRole('region', { name: 'Action' }).textContent()).toContain(
    'without losing an acknowledged write',
  )
  await headline(page, whole)
  await expectUsable(page, 'verdict')
  await page.getByRole('link', { name: 'Open the report' }).waitFor()
  expect(await askJson(['events', clusterName])).toContainEqual(
    expect.objectContaining({ reason: 'DrillFault' }),
  )
  await mustBeWell()
})

test('buttons back up and move the leader', async () => {
  const page = await open(url)
  const next = await follower()

  await page.getByRole('button', { name: 'Back up now' }).click()
  await outcome(page, /^Back up etcd: done/)
  const backups = await askJson(['backup', 'list', clusterName])
  await page.getByText(backups.find(({ etcd }) => etcd === 'main').id, { exact: true }).waitFor()

  await press(page, next.id, 'Make it the leader')
  await outcome(page, /the leader: done/)
  expect(await leads(next, 'main')).toBe(true)
})

test('it refuses what would break quorum, and works while the API is down', async () => {
  const page = await open(url)
  const [first, second, third] = (await machinesOf('master')).map(({ id }) => id)

  await press(page, first, 'Stop etcd-main')
  await outcome(page, /^Stop etcd-main .*: done/)
  await headline(page, /^Cannot lose another master/)
  const other = page.getByRole('article', { name: second })
  await other.getByText('Actions').click()
  await other.getByText(/^Unavailable: etcd main would lose quorum/).waitFor()
  await page.getByText(/^Unavailable: it is not fully healthy/).waitFor()
  await expectUsable(page, 'refused')

  await mustRun(['component', 'stop', 'etcd-main', '--on', second, '--force', '--name', clusterName])
  await headline(page, /^Quorum lost: start etcd/)
  await expectUsable(page, 'api-down')
  const late = startHoldfast(['ui', clusterName, '--read-only'], timeout)
  try {
    const tab = await open(String((await once(late.child.stdout, 'data'))[0]).trim())
    await headline(tab, /^Quorum lost: start etcd/)
    await tab.close()
  } finally {
    late.child.kill('SIGINT')
  }

  const last = page.getByRole('article', { name: third })
  await last.getByText('Actions').click()
  await last.getByText(/^Unavailable: etcd main has no quorum/).waitFor()
  const stopLast = ['component', 'stop', 'etcd-main', '--on', third, '--name', clusterName]
  await expect(mustRun(stopLast)).rejects.toThrow('no quorum')
  await mustRun([...stopLast, '--force'])

  for (const id of [first, second, third]) {
    await press(page, id, 'Start etcd-main')
    await outcome(page, new RegExp(`^Start etcd-main on ${id}: done`))
  }
  await headline(page, whole)
  await mustBeWell()
})

test('a cancelled drill reverts its fault', async () => {
  const page = await open(url)
  await headline(page, whole)
  await page.getByRole('combobox').selectOption('hang-etcd')
  await page.getByRole('button', { name: 'Run drill' }).click()
  await page
    .getByRole('dialog')
    .getByText(/It targets master/)
    .waitFor()
  await page.getByRole('dialog').getByRole('button', { name: /^Run/ }).click()
  await page.getByText(/fault active/).waitFor({ timeout })

  await page.getByRole('button', { name: 'Cancel' }).click()

  await outcome(page, /: cancelled/)
  await page.getByText('The fault was reverted.').waitFor()
  expect(await page.getByText(/fault active/).count()).toBe(0)
  await expectUsable(page, 'cancelled')
  await headline(page, whole)
})

test('the headline is not green while the scheduler crashes on every master', async () => {
  const page = await open(url)
  await headline(page, whole)
  const masters = await machinesOf('master')
  const manifest = '/etc/kubernetes/manifests/kube-scheduler.yaml'
  const edit = (script: string) =>
    Promise.all(masters.map(({ id }) => mustRun(['shell', id, '--', 'sed', '-i', script, manifest])))

  await edit('s/--leader-elect=/--leader-elekt=/')
  try {
    await headline(page, /^Not ready: .*scheduler/i)
    await expectUsable(page, 'no-scheduler')
  } finally {
    await edit('s/--leader-elekt=/--leader-elect=/')
  }

  await headline(page, whole)
  await mustBeWell()
})
