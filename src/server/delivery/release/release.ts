// Which release of the application serves the hooks. A deployment may replace it at any time. Invariant: a release gets
// no command of an application version that it does not know.

import type { InstanceRules } from '../../node/ports.ts'
import type { Capabilities, DeliveredInstance } from '../../node/shared/application-views.ts'
import type { ApplicationHooks } from '../hooks.ts'

export class Release {
  readonly #hooks: Pick<ApplicationHooks, 'description' | 'isReconnected'>
  readonly #rules: InstanceRules
  #machine: Capabilities | null = null
  /** `stale`: another release may run now, so the application is asked for its position before anything else. */
  #description: 'unknown' | 'stale' | 'current' = 'unknown'
  #describedMs = 0
  /** A server may close the connection after each answer. It must not be asked again and again because of that. */
  #hasClosedWithAnswer = false

  constructor(hooks: ApplicationHooks, rules: InstanceRules) {
    this.#hooks = hooks
    this.#rules = rules
  }

  /** The last valid description of the application. */
  get machine(): Capabilities | null {
    return this.#machine
  }

  get view(): Pick<DeliveredInstance, 'machine' | 'machineProblem' | 'knownVersion' | 'report'> {
    const { machine, problem: machineProblem, report } = this.#hooks.description
    const knownVersion = this.#description === 'unknown' || machine === undefined ? null : (machine?.version ?? 1)
    return { machine: this.#machine, machineProblem, knownVersion, ...(report && knownVersion !== null && { report }) }
  }

  get versionInForce(): number {
    return this.#rules.versionAt(Number.POSITIVE_INFINITY)
  }

  get isOutdated(): boolean {
    return this.versionInForce > (this.#machine?.version ?? 1)
  }

  /** Whether the application must describe itself again before it gets commands. */
  get isInDoubt(): boolean {
    if (this.#description === 'stale' || this.isOutdated) return true
    return this.versionInForce > 1 && this.#hooks.isReconnected && !this.#hasClosedWithAnswer
  }

  /** The application has answered a request for its position. */
  described(nowMs: number): void {
    const { machine = this.#machine } = this.#hooks.description
    this.#machine = machine
    this.#description = 'current'
    this.#hasClosedWithAnswer = this.#hooks.isReconnected
    this.#describedMs = nowMs
  }

  /** A batch or a rest follows the description. From now on, a closed connection may mean another release. */
  watchConnection(): void {
    this.#hasClosedWithAnswer = false
  }

  /** Under constant load, only its age would reveal that a description belongs to an earlier release. */
  doubtIfOlder(maxAgeMs: number, nowMs: number): void {
    if (nowMs - this.#describedMs >= maxAgeMs) this.doubt()
  }

  doubt(): void {
    this.#description = 'stale'
  }

  /** The application does not work, so no version may come into force on its word. */
  forget(): void {
    this.#description = 'unknown'
  }
}
