// A broken invariant stops the process. It is never repaired at run time.

export class InvariantError extends Error {
  constructor(message: string) {
    super(message)
    this.name = 'InvariantError'
  }
}

export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (condition) return
  throw new InvariantError(typeof message === 'string' ? message : message())
}
