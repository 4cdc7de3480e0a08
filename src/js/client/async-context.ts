// The async context in which the client calls the application. A session outlasts the call that opens it, so without
// this file every handler would see the AsyncLocalStorage of that call, such as the tenant of an unrelated request.

import { AsyncLocalStorage } from 'node:async_hooks'

export type InContext = <Result>(act: () => Result) => Result

/** Returns a function that runs others in the context of this call. */
export function currentContext(): InContext {
  return AsyncLocalStorage.snapshot()
}

/** Runs work that belongs to no single call, in the context in which the client was loaded. */
export const outsideCalls: InContext = currentContext()
