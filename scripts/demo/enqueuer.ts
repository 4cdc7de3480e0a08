// Sends tasks at a steady rate to the applications in turn. A task that is not acknowledged goes to the next
// application, until one acknowledges it. The id of a task is the id of its job, so no task is
// enqueued twice.

import { setTimeout as sleep } from 'node:timers/promises'
import type { Machine } from './cluster.ts'
import type { NewTask } from './files.ts'
import { postJson } from './http.ts'

interface Acknowledgement {
  readonly path: string
  /** When the acknowledged request was sent, and when it was answered. */
  readonly sentMs: number
  readonly answeredMs: number
}

const inFlight = 64
const requestTimeoutMs = 12_000
const pauseMs = 50

export class Enqueuer {
  readonly acknowledged = new Map<string, Acknowledgement>()
  /** Number of tasks that were acknowledged only after they were sent again. */
  repeated = 0
  /** Number of repeated tasks that an earlier attempt had already enqueued. */
  duplicates = 0
  readonly #machines: readonly Machine[]

  /** `machines` may change. */
  constructor(machines: readonly Machine[]) {
    this.#machines = machines
  }

  /** Resolves when all tasks are acknowledged. */
  async run(tasks: readonly NewTask[], perSecond: number): Promise<void> {
    const startedMs = performance.now()
    let next = 0
    await Promise.all(
      Array.from({ length: inFlight }, async () => {
        for (let at = next++; at < tasks.length; at = next++) {
          const task = tasks[at]
          if (task === undefined) break
          const dueMs = startedMs + (at * 1000) / perSecond
          await sleep(Math.max(0, dueMs - performance.now()))
          await this.#enqueue(task, at)
        }
      }),
    )
  }

  /**
   * Milliseconds from a moment to the first acknowledgement of a request that was sent after it. Null while there is
   * none.
   */
  firstAcknowledgedAfter(momentMs: number): number | null {
    let first = Number.POSITIVE_INFINITY
    for (const { sentMs, answeredMs } of this.acknowledged.values()) {
      if (sentMs > momentMs) first = Math.min(first, answeredMs)
    }
    return Number.isFinite(first) ? first - momentMs : null
  }

  async #enqueue(task: NewTask, turn: number): Promise<void> {
    for (let attempt = 0; ; attempt++) {
      const sentMs = performance.now()
      const url = this.#machines[(turn + attempt) % this.#machines.length]?.appUrl
      const answer = await postJson<{ readonly existed: boolean }>(`${url}/tasks`, task, requestTimeoutMs)
      if (answer !== null) {
        this.acknowledged.set(task.id, { path: task.path, sentMs, answeredMs: performance.now() })
        if (attempt === 0) return
        this.repeated++
        if (answer.existed) this.duplicates++
        return
      }
      await sleep(pauseMs)
    }
  }
}
