// A command may call an async function, which uses a draft or the context when the command has ended. That throws.

export interface LateUseObserver {
  /** Gets the error just before it is thrown. */
  usedLate?(error: Error): void
}

/** The command to which a draft or a context belongs. */
export interface DraftOwner {
  readonly command: string
  readonly observer: LateUseObserver
}

/** `attempt` completes "Cannot …". */
export function throwLateUse(owner: DraftOwner | undefined, attempt: string, remedy: string): never {
  const command = owner === undefined ? 'its command' : `the command ${owner.command}`
  const error = new TypeError(`Cannot ${attempt} after ${command} has ended. ${remedy}.`)
  owner?.observer.usedLate?.(error)
  throw error
}
