// APP_HEALTH of a simulated listener, without HTTP. Whole-stack histories run the real check.

import type { Health, HealthGate } from '../../../src/server/delivery/http/health.ts'
import type { Clock } from '../../../src/server/node/ports.ts'

const healthy: Health = { type: 'healthy' }
const unknown: Health = { type: 'unknown', sentence: 'The health check has not answered yet' }
const unhealthy: Health = { type: 'unhealthy', sentence: 'The application is not healthy: it is down' }

export class SimHealthCheck implements HealthGate {
  health = unknown
  askedMs = 0
  readonly #clock: Clock
  readonly #isDown: () => boolean
  readonly #everyMs: number
  #changed = () => {}
  #cancel = () => {}

  constructor(clock: Clock, isDown: () => boolean, everyMs: number) {
    this.#everyMs = everyMs
    this.#clock = clock
    this.#isDown = isDown
  }

  watch(changed: () => void): void {
    this.#changed = changed
    this.#askIn(1)
  }

  doubt(): void {
    if (this.health === healthy) this.#become(unknown)
    this.#askIn(1)
  }

  async close(): Promise<void> {
    this.#cancel()
  }

  #askIn(delayMs: number): void {
    this.#cancel()
    this.#cancel = this.#clock.after(delayMs, () => {
      this.askedMs = this.#clock.monotonicMs()
      this.#askIn(this.#everyMs)
      this.#become(this.#isDown() ? unhealthy : healthy)
    })
  }

  #become(health: Health): void {
    if (health === this.health) return
    this.health = health
    this.#changed()
  }
}
