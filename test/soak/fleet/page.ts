import { once } from 'node:events'
import { expect } from 'vitest'
import { askJson, holdfast, startHoldfast } from '../../e2e/support/holdfast.ts'
import { expectUsable, headline, launchBrowser, openTab } from '../../features/web/browser.ts'
import { east, west } from './support.ts'

/**
 * Starts `holdfast ui`, compares its view of `shop` with what the commands say, and stops it. Call it inside a test, while
 * the fleet is at rest. A member or the hub may be down.
 * @param picture the screenshot's name
 * @param drains a member to drain and undrain with the buttons. Its applications stay where they have moved.
 */
export async function expectPageShowsFleet({ picture = 'real-fleet', drains = '' } = {}): Promise<void> {
  const browser = await launchBrowser()
  const ui = startHoldfast(['ui'], 15 * 60_000)
  try {
    const ended = ui.done.then(({ err }) => Promise.reject(new Error(`holdfast ui ended: ${err}`)))
    const [link] = await Promise.race([once(ui.child.stdout, 'data'), ended])
    const { page, errors } = await openTab(browser, String(link).trim())
    await page.getByRole('link', { name: /^shop (Can|No)/ }).click()
    await compareWithCommands(page)
    await expectUsable(page, picture)
    if (drains) await drainAndUndrain(page, drains)
    await followLinks(page)
    expect(errors).toEqual([])
  } finally {
    await browser.close()
    ui.child.kill('SIGINT')
  }
  expect((await ui.done).code).toBe(0)
}

const card = (page, name: string) => page.getByRole('article', { name, exact: true })

async function compareWithCommands(page): Promise<void> {
  const { margin, checks } = JSON.parse(
    (await holdfast(['fleet', 'validate', 'shop', '--output', 'json'])).out,
  )
  const apps = await askJson(['fleet', 'apps', '--fleet', 'shop'])
  const words = margin > 0 ? `Can lose ${margin} more cluster` : 'Cannot lose another cluster'
  const allServe = apps.every(({ copies }) => copies.some(({ serves }) => serves))
  await headline(page, new RegExp(allServe ? `^${words}` : '^No '))
  for (const name of [east, west]) await card(page, name).waitFor()
  for (const { name, copies, addresses } of apps) {
    for (const { member, why } of copies)
      await card(page, member)
        .getByRole('listitem')
        .filter({ hasText: name })
        .getByText(why)
        .first()
        .waitFor()
    for (const { address } of addresses) await card(page, `Application ${name}`).getByText(address).waitFor()
  }
  await expect
    .poll(() => page.locator('.checks li > :first-child').allTextContents(), { timeout: 60_000 })
    .toEqual(checks.filter(({ ok }) => !ok).map(({ title }) => ` ${title}`))
}

async function drainAndUndrain(page, member: string): Promise<void> {
  const panel = page.getByRole('region', { name: 'Action' })
  for (const name of [`Drain ${member}`, `Undrain ${member}`]) {
    await card(page, member).getByRole('button', { name, exact: true }).click()
    if (name.startsWith('Drain')) await page.getByRole('dialog').getByRole('button', { name }).click()
    await panel
      .getByRole('heading', { name: new RegExp(`^${name}: (done|failed)`) })
      .waitFor({ timeout: 360_000 })
    expect(await panel.textContent()).toContain(`${name}: done`)
    await compareWithCommands(page)
  }
}

async function followLinks(page): Promise<void> {
  const [hub] = await page.getByRole('article').getByRole('heading').allTextContents()
  for (const name of await page.getByRole('article').getByRole('link').allTextContents()) {
    await card(page, name).getByRole('link').click()
    await page
      .getByRole('link', { name: `${name === hub.trim() ? 'Hub' : 'Member'} of the fleet shop` })
      .click()
  }
}
