// Catches errors in code that only observes the node: the status, the metrics and the logging. All nodes have the same
// store, so a bug in that code would otherwise stop them all, although their data is right. The status names each piece
// of that code (a "part") that throws.

/**
 * Readable name of each part of the status, metrics and logging whose errors are caught. The key is the id that the
 * status and the members' reports use.
 */
export const watchingParts = {
  status: 'the status',
  'status.cluster': 'the status of the cluster',
  'status.disk': 'the status of the disk',
  'status.log': 'the status of the log',
  'status.application': 'the status of the application',
  'status.listener': 'the status of the listener',
  'status.members': 'the status of the members',
  'status.store': 'the status of the store',
  'status.queues': 'the status of the queues',
  'status.schedules': 'the status of the schedules',
  'status.backups': 'the status of the backups',
  report: 'the report to the other members',
  metrics: 'the metrics',
  events: 'the logging of events',
  audit: 'the audit lines of the log',
  history: 'the history of activity and jobs',
} as const
export type WatchingPart = keyof typeof watchingParts

/**
 * Minimum time for which a part of the status, metrics or logging counts as broken after an error. So the status also
 * shows intermittent failures.
 */
export const brokenForMs = 5000

/** Runs status, metrics and logging code so that its errors do not stop the node, and remembers what has thrown. */
export class BrokenParts {
  readonly #monotonicMs: () => number
  readonly #report: (part: WatchingPart, error: unknown) => void
  /** The latest error time of each part of the status, metrics or logging that throws, keyed by part and step. */
  readonly #failures = new Map<string, { readonly part: WatchingPart; readonly atMs: number }>()

  constructor(monotonicMs: () => number, report: (part: WatchingPart, error: unknown) => void) {
    this.#monotonicMs = monotonicMs
    this.#report = report
  }

  /** The ids of the parts of the status, metrics or logging that currently count as broken by a bug. */
  get names(): readonly WatchingPart[] {
    return [...new Set([...this.#failures.values()].map(({ part }) => part))]
  }

  /**
   * Runs `work` and returns its result, or undefined if it throws. After an error, the status shows `part` as broken
   * until work with the same `step` label succeeds, at least `brokenForMs` later.
   */
  run<Result>(part: WatchingPart, work: () => Result, step = ''): Result | undefined {
    try {
      const result = work()
      if (this.#failures.size > 0) this.#clearOldFailure(`${part} ${step}`)
      return result
    } catch (error) {
      this.#report(part, error)
      this.#failures.set(`${part} ${step}`, { part, atMs: this.#monotonicMs() })
      return undefined
    }
  }

  /** Forgets the error under `key` after a success, unless that error is younger than `brokenForMs`. */
  #clearOldFailure(key: string): void {
    const failure = this.#failures.get(key)
    if (failure !== undefined && this.#monotonicMs() - failure.atMs >= brokenForMs) this.#failures.delete(key)
  }
}

/** A guard that rethrows every error. It is the default, so that the simulator and the tests see all bugs. */
export const unguarded = new BrokenParts(
  () => 0,
  (_part, error) => {
    throw error
  },
)
