// A headless Chromium for tests. It opens no connection except to the page that the test shows.

import { execFileSync } from 'node:child_process'
import { type Browser, chromium } from 'playwright-core'

/** Chromium's headless shell on the PATH, or null. The full browser needs much more CPU time for each page. */
export const chromiumPath = find()

/** False, or why a test that needs a browser is skipped. */
export const skip = chromiumPath === null && 'chromium-headless-shell is not installed'

function find(): string | null {
  try {
    return execFileSync('sh', ['-c', 'command -v chromium-headless-shell'], { encoding: 'utf8' }).trim()
  } catch {
    return null
  }
}

export async function openBrowser(): Promise<Browser> {
  return await chromium.launch({
    executablePath: chromiumPath ?? '',
    args: ['--disable-gpu', '--disable-background-networking', '--disable-component-update', '--disable-sync'],
  })
}
