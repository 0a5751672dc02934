import { join } from 'node:path'
import axe from 'axe-core'
import { chromium } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished, TestRunner } from 'vitest'
import { findBrowser } from './find-browser.ts'

/** Chromium would otherwise call its makers. */
const args = ['--disable-gpu', '--disable-quic', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1']

const noBrowser = 'neither Chrome nor Chromium is installed'

export function launchBrowser(executablePath = findBrowser()) {
  if (!executablePath) throw new Error(noBrowser)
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

/**
 * Real Chromium for the tests of one file. Without one, tests that open a tab are skipped.
 * @returns a function that opens a tab, which must end without console errors
 */
export function useBrowser() {
  let browser: Awaited<ReturnType<typeof launchBrowser>> | undefined
  beforeAll(async () => {
    const found = findBrowser()
    if (found) browser = await launchBrowser(found)
  })
  afterAll(() => browser?.close())
  return async (url: string, options = {}) => {
    if (!browser) TestRunner.getCurrentTest()?.context.skip(noBrowser)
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
