// Keeps the end of an attempt from ending the process. That end rejects all open waits, and with them every promise
// that the handler has derived from one and not awaited yet:
//
//     const reminder = sleep('pause', '1d').then(remind)
//     await waitFor('paid', { timeout: '3d' })
//
// The client cannot reach such promises. Rejecting fewer waits is not enough: the awaited one may have such a promise
// too, and the `finally` blocks of the others would never run. A listener for `unhandledRejection` would not stop the
// application's own listener from exiting. So while an attempt ends, `process.emit` leaves out these errors alone.

import { afterTurn, inBackgroundAfter } from '../../clock.ts'
import { causesOf } from '../error-text.ts'

interface Filter {
  /** The errors, and the promises that they have rejected. */
  readonly ignored: WeakSet<object>
  users: number
  /** `process.emit` with the filter. */
  emit?: unknown
  remove(): void
}

/** Copies of this package share one filter, because neither could remove its own from under that of the other. */
const key = Symbol.for('raft-sidecar: stray rejections')
const shared = globalThis as { [key]?: Filter }

/** How long errors stay hidden after parallel calls. An abandoned branch rejects only after its `finally` blocks. */
const branchCleanupMs = 1000

/** The errors that end one attempt. They are hidden from `unhandledRejection` until the attempt's code has ended. */
export class HiddenErrors {
  hasParallelCalls = false
  /** For each error, the function that stops hiding it. Null after `close`. */
  #stops: Map<object, () => void> | null = new Map()

  get isClosed(): boolean {
    return this.#stops === null
  }

  add(error: object): void {
    if (this.#stops === null) this.#afterBranchCleanup(ignoreRejections(error))
    else if (!this.#stops.has(error)) this.#stops.set(error, ignoreRejections(error))
  }

  close(): void {
    for (const stop of this.#stops?.values() ?? []) this.#afterBranchCleanup(stop)
    this.#stops = null
  }

  #afterBranchCleanup(act: () => void): void {
    if (this.hasParallelCalls) inBackgroundAfter(branchCleanupMs, act)
    else act()
  }
}

/** Ignores unhandled rejections with this error, until a turn after the call of the returned function. */
export function ignoreRejections(error: object): () => void {
  shared[key] ??= { ignored: new WeakSet(), users: 0, remove() {} }
  const filter = shared[key]
  filter.ignored.add(error)
  filter.users++
  // On a busy worker the filter always has users, and another package may replace the function meanwhile.
  if (process.emit !== filter.emit) {
    filter.remove = install(filter.ignored)
    filter.emit = process.emit
  }
  return () =>
    afterTurn(() => {
      if (--filter.users === 0) filter.remove()
    })
}

function install(ignored: WeakSet<object>): () => void {
  const { emit } = process
  const wasOwn = Object.hasOwn(process, 'emit')
  function filtered(this: unknown, ...args: [event: string, subject: object, promise?: object]): boolean {
    const [event, subject, promise] = args
    if (event === 'rejectionHandled' && ignored.has(subject)) return true
    if (event !== 'unhandledRejection' || !causesOf(subject).some((cause) => ignored.has(cause as object)))
      return Reflect.apply(emit, this, args)
    ignored.add(Object(promise))
    return true
  }
  Reflect.set(process, 'emit', filtered)
  return () => {
    // Another package has wrapped the function meanwhile, and must keep its wrapper.
    if (!Object.is(process.emit, filtered)) return
    if (wasOwn) process.emit = emit
    else Reflect.deleteProperty(process, 'emit')
  }
}
