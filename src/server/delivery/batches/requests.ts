// The request that the application has not answered yet, and the record of one that has ended.

import type { Clock, DeliveryAttempt, HookReceiver } from '../../node/ports.ts'
import type { ApplicationHooks, Exchange } from '../hooks.ts'
import { startOf } from '../http/answers.ts'
import { type Batch, rangeOf } from './batches.ts'
import type { Suspects } from './suspects.ts'

/** A batch is suspected long before its timeout, because an operator may restart the node meanwhile. */
const hangsAfterMs = 5000

export class Requests {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'after'>
  readonly #suspects: Suspects
  readonly #connection: Pick<ApplicationHooks, 'isConnecting'>
  #open: { readonly batch: Batch | null; readonly sinceMs: number } | null = null
  #cancelTimer = () => {}

  constructor(
    clock: Pick<Clock, 'monotonicMs' | 'after'>,
    suspects: Suspects,
    connection: Pick<ApplicationHooks, 'isConnecting'>,
  ) {
    this.#connection = connection
    this.#clock = clock
    this.#suspects = suspects
  }

  get unanswered(): HookReceiver['unanswered'] {
    return this.#open && { index: this.#open.batch?.commands[0]?.index ?? null, sinceMs: this.#open.sinceMs }
  }

  /** Takes the batch in progress, if the application has got one, for hanging. */
  suspect(): void {
    this.#cancelTimer()
    if (this.#open?.batch && !this.#connection.isConnecting) this.#suspects.hangs(rangeOf(this.#open.batch))
  }

  /** `batch` is null for a request without commands. */
  async answerTo<T>(batch: Batch | null, request: Promise<T>): Promise<T> {
    this.#open = { batch, sinceMs: this.#clock.monotonicMs() }
    if (batch !== null) this.#cancelTimer = this.#clock.after(hangsAfterMs, () => this.suspect())
    try {
      return await request
    } finally {
      if (batch !== null) this.#cancelTimer()
      this.#open = null
    }
  }
}

export function attemptOf(
  batch: Batch,
  { http }: Exchange,
  {
    after,
    missed,
    outcome,
    durationMs,
    error,
  }: Pick<DeliveryAttempt, 'after' | 'missed' | 'outcome' | 'durationMs' | 'error'>,
): DeliveryAttempt {
  const { first: firstIndex, last: lastIndex } = rangeOf(batch)
  const commands = batch.commands.length
  const answer = http && outcome !== 'applied' ? startOf(http) : null
  return {
    after,
    firstIndex,
    lastIndex,
    commands,
    missed,
    outcome,
    status: http?.status ?? null,
    durationMs,
    answer,
    error,
  }
}
