// Polls the sidecars, which also know the state of their applications.

import { setTimeout as sleep } from 'node:timers/promises'
import type { ApplicationStatus, QueueStatus, StoreStatus } from '../../src/server/node/contract.ts'
import type { Machine } from './cluster.ts'
import { getJson } from './http.ts'

export interface SidecarView {
  readonly role: string
  readonly term: number
  readonly store: StoreStatus
  readonly leader: { readonly id: string } | null
  readonly application: ApplicationStatus | null
  readonly machine: { readonly version: number }
}

export interface MachineView {
  readonly id: string
  /** Null while the process does not answer. */
  readonly sidecar: SidecarView | null
  /** The queue as this sidecar has it. */
  readonly queue: QueueStatus | null
}

const intervalMs = 200

export class Monitor {
  readonly #machines: readonly Machine[]
  readonly #onView: (views: readonly MachineView[]) => void
  views: readonly MachineView[] = []

  /** `machines` may change. */
  constructor(machines: readonly Machine[], onView: (views: readonly MachineView[]) => void) {
    this.#machines = machines
    this.#onView = onView
  }

  /** Repeats the requests until the condition holds. Throws at the deadline, and names `awaited`. */
  async until(awaited: string, timeoutMs: number, condition: () => boolean | Promise<boolean>): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs
    for (;;) {
      await this.#look()
      if (await condition()) return
      if (performance.now() > deadlineMs) throw new Error(`Gave up after waiting ${timeoutMs / 1000} s for ${awaited}`)
      await sleep(intervalMs)
    }
  }

  /** Among the sidecars that say that they lead, the one with the highest term. */
  leader(): MachineView | null {
    const leaders = this.views.filter(({ sidecar }) => sidecar?.role === 'leader')
    leaders.sort((a, b) => (b.sidecar?.term ?? 0) - (a.sidecar?.term ?? 0))
    return leaders[0] ?? null
  }

  /** Number of finished tasks, according to the most advanced sidecar. */
  done(): number {
    return Math.max(0, ...this.views.map(({ queue }) => queue?.totals.done ?? 0))
  }

  async #look(): Promise<void> {
    this.views = await Promise.all(
      this.#machines.map(async ({ id, apiUrl }) => {
        const sidecar = await getJson<SidecarView>(`${apiUrl}/v1/status`)
        return { id, sidecar, queue: sidecar?.store.queues[0] ?? null }
      }),
    )
    this.#onView(this.views)
  }
}
