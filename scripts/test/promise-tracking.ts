// node:test follows every promise that a test makes, to name the test that an uncaught error came from. That slows down
// tests with many promises. It needs its hook only while suites are declared; afterwards an uncaught error still fails
// the file.

import { type AsyncHook, createHook } from 'node:async_hooks'

const hooks: AsyncHook = Object.getPrototypeOf(createHook({}))
const { enable } = hooks
let hookOfRunner: AsyncHook | null = null

// The first hook to be enabled from now on is that of the runner, when the first suite is declared.
hooks.enable = function () {
  hooks.enable = enable
  hookOfRunner = this
  return enable.call(this)
}

/** Call it when every suite is declared. */
export function stopPromiseTracking(): void {
  hookOfRunner?.disable()
}
