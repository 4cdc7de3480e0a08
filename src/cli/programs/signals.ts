// Signals for the commands that must outlive their programs.

/** Replaces the default action of these signals, until the returned function is called. */
export function onSignals(signals: readonly NodeJS.Signals[], listener: (signal: NodeJS.Signals) => void): () => void {
  // A suspended process could not end its programs when a lock is lost or a job is cancelled.
  const ignore = () => {}
  process.on('SIGTSTP', ignore)
  for (const signal of signals) process.on(signal, listener)
  return () => {
    process.off('SIGTSTP', ignore)
    for (const signal of signals) process.off(signal, listener)
  }
}
