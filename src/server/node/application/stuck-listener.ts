// Judges whether this node's listener is stuck: callers wait for it, and it cannot serve them. A listener for which no
// caller waits, such as a cache, never becomes stuck. A stuck listener stays stuck when the calls stop, because a load
// balancer soon sends it none.

import type { Symptoms } from '../shared/symptoms.ts'

const stuckAfterMs = 10_000
/** Delay from which a listener counts as late. It equals the default timeout of an API call. */
const lateAfterMs = 5000
/**
 * A listener must be late for this long to be stuck. After an election or a restart, every listener is briefly late.
 */
const patienceMs = 3000

interface Observation {
  /** For how long the listener has lacked a committed entry. */
  readonly behindMs: number
  readonly isHealthy: boolean
  /** Whether delivery cannot continue from the listener's position. */
  readonly isRefused: boolean
  /** Whether any member has lately had a call with `wait=delivered`. */
  isAwaited(): boolean
}

/** Decides whether this node's listener is stuck: it has failed or lagged for a long time while calls wait for it. */
export class StuckListener {
  readonly #symptoms: Symptoms
  #unhealthySinceMs: number | null = null
  #refusedSinceMs: number | null = null
  #lateSinceMs: number | null = null
  #isStuck = false

  constructor(symptoms: Symptoms) {
    this.#symptoms = symptoms
  }

  get isStuck(): boolean {
    return this.#isStuck
  }

  /** Updates `isStuck`. It runs each time this node builds a status report, and never for a single command. */
  observe({ behindMs, isHealthy, isRefused, isAwaited }: Observation, nowMs: number): void {
    const age = (sinceMs: number | null) => nowMs - (sinceMs ?? nowMs)
    // The listener's position is no longer refused, so forget the recorded errors that advise changing that position.
    // Following that advice now would lose commands.
    if (!isRefused && age(this.#refusedSinceMs) >= patienceMs)
      this.#symptoms.forget(['deliveries', 'commands', 'barriers'])
    this.#refusedSinceMs = isRefused ? (this.#refusedSinceMs ?? nowMs) : null
    this.#unhealthySinceMs = isHealthy ? null : (this.#unhealthySinceMs ?? nowMs)
    const failingMs = Math.max(behindMs, age(this.#unhealthySinceMs))
    const isLate = isRefused || failingMs >= lateAfterMs
    this.#lateSinceMs = isLate ? (this.#lateSinceMs ?? nowMs) : null
    const isLong = age(this.#lateSinceMs) >= patienceMs && (isRefused || failingMs >= stuckAfterMs)
    this.#isStuck = isLate && (this.#isStuck || (isLong && isAwaited()))
  }
}
