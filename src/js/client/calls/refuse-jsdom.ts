// Test environments that imitate a browser replace globals such as AbortController, and Node.js refuses their objects.

import { setMaxListeners } from 'node:events'

/** Tries a signal, because some of these environments keep the globals of Node.js, and the client works there. */
export function refuseJsdom(): void {
  try {
    setMaxListeners(0, new AbortController().signal)
  } catch (cause) {
    throw new Error(
      'Cannot create a client: an imitated browser, such as jsdom, has replaced the AbortController of Node.js. ' +
        'Begin the test file with the comment /** @jest-environment node */, or /** @vitest-environment node */',
      { cause },
    )
  }
}
