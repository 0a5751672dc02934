import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import axe from 'axe-core'
import { chromium } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'

/** Chromium would otherwise call its makers. */
const args = ['--disable-gpu', '--disable-quic', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1']

export function launchBrowser() {
  const executablePath = execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim()
  return chromium.launch({ executablePath, args })
}

/** `errors` collects those of the console. */
export async function openTab(browser, url: string, { allowsErrors = false, ...options } = {}) {
  const context = await browser.newContext({
    viewport: { width: 1200, height: 800 },
    reducedMotion: 'reduce',
    ...options,
  })
  const page = await context.newPage()
  page.setDefaultTimeout(60_000)
  const errors: string[] = []
  page.on('console', (message) => message.type() === 'error' && !allowsErrors && errors.push(message.text()))
  page.on('pageerror', (error) => errors.push(error.message))
  await page.goto(url)
  return { page, errors }
}

/** Real Chromium for the tests of one file. @returns a function that opens a tab, which must end without console errors */
export function useBrowser() {
  let browser: Awaited<ReturnType<typeof launchBrowser>>
  beforeAll(async () => {
    browser = await launchBrowser()
  })
  afterAll(() => browser?.close())
  return async (url: string, options = {}) => {
    const { page, errors } = await openTab(browser, url, options)
    onTestFinished(async () => {
      await page.context().close()
      expect(errors).toEqual([])
    })
    return page
  }
}

export const headline = (page, name: RegExp) => page.getByRole('heading', { level: 1, name }).waitFor()

/** Moves on with Tab until this has the focus, and presses Enter. */
export async function pressOn(page, name: string): Promise<void> {
  const focused = () => page.evaluate('document.activeElement.textContent')
  for (let tabs = 0; tabs < 30 && (await focused()) !== name; tabs++) await page.keyboard.press('Tab')
  expect(await focused()).toBe(name)
  await page.keyboard.press('Enter')
}

/** Fails if axe-core objects, or the page scrolls sideways. Saves a picture if HOLDFAST_TEST_PICTURES names a folder. */
export async function expectUsable(page, name: string): Promise<void> {
  const folder = process.env.HOLDFAST_TEST_PICTURES
  if (folder) await page.screenshot({ path: join(folder, `${name}.png`), fullPage: true })
  await page.evaluate(axe.source)
  const { violations } = await page.evaluate('axe.run()')
  expect(violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html)}`)).toEqual([])
  expect(await page.evaluate('document.documentElement.scrollWidth - innerWidth')).toBeLessThanOrEqual(0)
}
