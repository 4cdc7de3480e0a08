// Runs all promise reactions that are ready, synchronously. setImmediate would do the same, but takes thirty times as
// long, and a history has about ten thousand events. Must be called from a macrotask, because V8 does not nest the
// draining of microtasks.

// Node calls this function after each callback. It runs next-ticks and microtasks, and then reports unhandled
// rejections.
const tickCallback: unknown = Reflect.get(process, '_tickCallback')

let isProved = false

export function drain(): void {
  ;(tickCallback as () => void).call(process)
}

/**
 * Throws when `drain` leaves reactions behind, in this version of Node or in this context. No history could be trusted
 * then.
 */
export function assertDrains(): void {
  if (isProved) return
  let reached = 0
  const deep = async (depth: number): Promise<void> => {
    if (depth > 0) await deep(depth - 1)
    await null
    reached++
  }
  if (typeof tickCallback === 'function') {
    void deep(100)
    drain()
  }
  if (reached !== 101)
    throw new Error(`This version of Node (${process.version}) cannot drain promise reactions on demand here`)
  isProved = true
}

/** A history runs the microtask queue itself. V8 allows this only outside of a microtask. */
export function inMacrotask<T>(run: () => T): Promise<T> {
  return new Promise((resolve, reject) => {
    setImmediate(() => {
      try {
        resolve(run())
      } catch (error) {
        reject(error)
      }
    })
  })
}
