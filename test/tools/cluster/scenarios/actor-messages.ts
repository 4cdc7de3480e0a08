// What a scenario and the processes of its application tell each other.

export type Part =
  /** Holds the lock until the order `finish`. */
  | { readonly type: 'holder'; readonly lock: string }
  | {
      readonly type: 'worker'
      readonly queue: string
      readonly slots: number
      /** Whether jobs last until the order `finish`. Otherwise they take a few milliseconds. */
      readonly waits: boolean
      /** Some jobs add a job to this queue, in one step with their result. */
      readonly receipts?: { readonly queue: string; readonly every: number }
    }
  /** A BullMQ worker for each queue. */
  | {
      readonly type: 'bullmq'
      readonly queues: readonly string[]
      readonly concurrency: number
      readonly waits: boolean
    }
  /** Runs the handlers of order-handlers.ts. */
  | { readonly type: 'shop' }
  /** Makes this many calls at a time until the order `finish`. */
  | { readonly type: 'caller'; readonly lanes: number; readonly pauseMs?: number }

export type Order = { readonly type: 'finish' } | { readonly type: 'block'; readonly ms: number }

export type Happening =
  | { readonly type: 'ready' }
  | { readonly type: 'awake' }
  | { readonly type: 'lost' }
  | { readonly type: 'held'; readonly token: number }
  | { readonly type: 'started'; readonly id: string; readonly token: number }
  | { readonly type: 'completed'; readonly id: string; readonly token: number }
  | { readonly type: 'trouble'; readonly message: string }
  | { readonly type: 'step'; readonly order: number; readonly step: string; readonly token: number }
  | { readonly type: 'counted'; readonly counts: readonly number[] }

export type Report<Type = Happening['type']> = Extract<Happening, { type: Type }> & { readonly atMs: number }

/** Options of a call that must outlast restarts on a busy machine. */
export const patient = { timeoutMs: 55_000 }

/** The monotonic clock that all processes of this machine share. */
export function machineMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}
