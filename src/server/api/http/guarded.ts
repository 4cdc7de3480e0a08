// The guard around API code that runs outside a route's handler: in a timer, in a listener, or in the node's loop.
// Fastify catches only what a handler throws. Without this guard, a bug in one request would stop the node.

/** Returns a function that calls `run`, and passes what that throws to `fail`. `fail` ends the requests concerned. */
export function guarded<Given extends readonly unknown[]>(
  run: (...given: Given) => unknown,
  fail: (error: unknown) => void,
): (...given: Given) => void {
  return (...given) => {
    try {
      run(...given)
    } catch (error) {
      fail(error)
    }
  }
}
