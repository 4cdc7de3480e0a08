// Opens pages of the dashboard in one browser, and fails a test whose page has an error or calls another host.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { after, type TestContext } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import type { Browser, BrowserContextOptions, Locator, Page } from 'playwright-core'
import { until } from '../../../scripts/harness/until.ts'
import { openBrowser } from './browser.ts'

/** Call it once in a file of tests. */
export function usePages(): (t: TestContext, url: string, options?: BrowserContextOptions) => Promise<Page> {
  let browser: Promise<Browser> | undefined
  after(async () => await (await browser)?.close())
  return async (t, url, options = {}) => {
    browser ??= openBrowser()
    const page = await (await browser).newPage({ timezoneId: 'Asia/Tokyo', ...options })
    page.setDefaultTimeout(60_000)
    const faults: string[] = []
    page.on('pageerror', (error) => faults.push(error.message))
    page.on('dialog', (dialog) => faults.push(`a script has opened a dialog: ${dialog.message()}`))
    page.on('console', (line) => /Security Policy|Trusted/.test(line.text()) && faults.push(line.text()))
    page.on('request', (request) => request.url().startsWith(new URL(url).origin) || faults.push(request.url()))
    t.after(async () => {
      await page.close()
      assert.deepEqual(faults, [])
    })
    await page.goto(url)
    return page
  }
}

export async function show(page: Page, address: string): Promise<void> {
  await page.goto(`${page.url().split('#')[0]}#/${address}`)
}

export async function sees(page: Page, text: string | RegExp): Promise<void> {
  await page.getByText(text).first().waitFor()
}

/** Waits until the elements have exactly these texts. The parts of a page load and open in no fixed order. */
export async function hasTexts(elements: Locator, expected: readonly string[]): Promise<void> {
  let found: readonly string[] = []
  await until(async () => {
    found = await elements.allTextContents()
    return isDeepStrictEqual(found, expected)
  }).catch((error) => {
    assert.deepEqual(found, expected)
    throw error
  })
}

export function rowsOf(page: Page, table: string) {
  return page.getByRole('table', { name: table, exact: true }).locator('tbody tr')
}

/** What axe-core finds on the page, and whether it is wider than its window. */
export async function flawsOf(page: Page): Promise<readonly string[]> {
  if (await page.evaluate("typeof axe === 'undefined'"))
    await page.evaluate(await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8'))
  const found = await page.evaluate<string[]>(`axe.run({ resultTypes: ['violations'] }).then(({ violations }) =>
    violations.map(({ id, nodes }) => id + ' ' + nodes[0].html + nodes[0].failureSummary))`)
  return (await page.evaluate('document.documentElement.scrollWidth > innerWidth')) ? [...found, 'too wide'] : found
}

export async function assertFlawless(page: Page): Promise<void> {
  for (const [colorScheme, width] of [
    ['dark', 360],
    ['light', 1280],
  ] as const) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize({ width, height: 800 })
    assert.deepEqual(await flawsOf(page), [], colorScheme)
  }
}
