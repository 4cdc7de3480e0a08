// Decides whether a listener gets probes (APP_WEBHOOK_PROBE). With `auto`, the node learns that from the answers.
// Invariant: a listener that knows nothing of probes loses no command through one, and does not keep getting them.

import type { ListenerSource } from '../../node/ports.ts'
import type { Exchange } from '../hooks.ts'
import type { ListenerOutcome } from '../http/answers.ts'
import type { Place } from './place.ts'
import type { Probes } from './probes.ts'

export type ProbeSetting = boolean | 'auto'

export class Probing {
  /** Follows all answers, so that it is up to date when probes begin. */
  readonly schedule: Probes
  readonly #setting: ProbeSetting
  readonly #place: Place
  /** Whether a probe has reached the listener since its last batch, and the answer has shown no knowledge of probes. */
  #hasIgnoredProbe = false

  constructor(setting: ProbeSetting, place: Place, schedule: Probes) {
    this.#setting = setting
    this.#place = place
    this.schedule = schedule
  }

  /** Null while the listener gets no probes. `auto` also tries one at a gap, as on a new machine or after a restore. */
  get active(): Probes | null {
    const { takesProbes, missed } = this.#place.now
    const isOn =
      this.#setting === 'auto' ? takesProbes === 1 || (missed === 1 && !this.#hasIgnoredProbe) : this.#setting
    return isOn ? this.schedule : null
  }

  /**
   * Returns `after` for a probe. No position equals it, so a listener that compares it answers 409. With `auto`, any
   * code may get the probe, and may save that number. So it is below every undelivered command. Entry 1 is never
   * a command.
   */
  after(source: ListenerSource): number {
    if (this.#setting !== 'auto') return Number.MAX_SAFE_INTEGER
    const { index, position, foreign } = this.#place.now
    const isAfterCommands =
      position > 0 && index > position && index >= source.beginning.index && !source.isSkipped(index)
    return isAfterCommands && index !== foreign ? index : 1
  }

  /** Learns from an answer whether the listener takes probes. A failed probe proves nothing until a batch succeeds. */
  learn(answer: ListenerOutcome & Exchange, request: 'probe' | 'batch'): void {
    if (answer.type === 'failed' && answer.cause === 'refused') return
    const knowsProbes = answer.type === 'elsewhere' || answer.http?.takesProbes === true
    if (request === 'probe') this.#hasIgnoredProbe = !knowsProbes
    if (knowsProbes) this.#place.noteProbes(1)
    else if (answer.type === 'acknowledged' && this.#hasIgnoredProbe) this.#place.noteProbes(0)
    if (request === 'batch' && answer.type === 'acknowledged') this.#hasIgnoredProbe = false
  }
}
