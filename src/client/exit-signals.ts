// Stops workers on SIGTERM and SIGINT. A listener keeps Node from ending the process, so the signal is sent again
// afterwards, unless the application listens too.

type Stop = () => Promise<void>

const signals = ['SIGTERM', 'SIGINT'] as const
const globals = globalThis as unknown as Record<symbol, unknown>
const name = Symbol.for('raft-sidecar: exit signals')

// Two copies of this package share one listener, because each would take the other's for that of the application.
globals[name] ??= { stops: new Set(), listener: onSignal }
const { stops, listener } = globals[name] as { readonly stops: Set<Stop>; readonly listener: typeof onSignal }

let isEnding = false

/** Returns the function that undoes this. */
export function stopBeforeExit(stop: Stop): () => void {
  // It comes first, because a listener that was added with `once` is gone after its turn.
  if (stops.size === 0) for (const signal of signals) process.prependListener(signal, listener)
  stops.add(stop)
  return () => {
    if (stops.delete(stop) && stops.size === 0) stopListening()
  }
}

function stopListening(): void {
  for (const signal of signals) process.off(signal, listener)
}

async function onSignal(signal: string): Promise<void> {
  const isHandled = process.listenerCount(signal) > 1 + passiveListeners()
  const stopped = Promise.all([...stops].map((stop) => stop()))
  if (isHandled) return
  // A second signal does not wait.
  if (!isEnding) {
    isEnding = true
    await stopped
  }
  stopListening()
  process.kill(process.pid, signal)
}

/** Many packages load signal-exit, which also ends the process only if it is the last listener. */
function passiveListeners(): number {
  const emitters = [globals[Symbol.for('signal-exit: emitter')], Object(process).__signal_exit_emitter__]
  return emitters.reduce((sum, emitter) => sum + (emitter?.count ?? 0), 0)
}
