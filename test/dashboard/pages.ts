// Opens pages of the dashboard in one browser, and fails a test whose page has an error or calls another host.

import assert from 'node:assert/strict'
import { after, type TestContext } from 'node:test'
import type { Browser, BrowserContextOptions, Page } from 'playwright-core'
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

export function rowsOf(page: Page, table: string) {
  return page.getByRole('table', { name: table, exact: true }).locator('tbody tr')
}
