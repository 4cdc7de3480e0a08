// Signals for the commands that must outlive their programs.

/** A process that has not ended by then hangs, so signals must end it again. */
const lateSignalsMs = 5000

/**
 * Replaces the default action of these signals, until the returned function is called. When one has arrived, later ones
 * are ignored while the process ends. Otherwise a copy from npx, or an impatient user, would kill a clean stop.
 */
export function onSignals(signals: readonly NodeJS.Signals[], listener: (signal: NodeJS.Signals) => void): () => void {
  let hasArrived = false
  const stopListening = listen(signals, (signal) => {
    hasArrived = true
    listener(signal)
  })
  // A suspended process could not end its programs when a lock is lost or a job is cancelled.
  const allowSuspending = listen(['SIGTSTP'], () => {})
  return () => {
    if (hasArrived) ignoreUntilExit(signals)
    hasArrived = false
    allowSuspending()
    stopListening()
  }
}

function ignoreUntilExit(signals: readonly NodeJS.Signals[]): void {
  const stopIgnoring = listen(signals, () => {})
  setTimeout(stopIgnoring, lateSignalsMs).unref()
  // When Node runs out of work, it restores the default actions some milliseconds before it ends. `exit` does not.
  process.once('beforeExit', () => process.exit())
}

function listen(signals: readonly NodeJS.Signals[], listener: (signal: NodeJS.Signals) => void): () => void {
  for (const signal of signals) process.on(signal, listener)
  return () => {
    for (const signal of signals) process.off(signal, listener)
  }
}
