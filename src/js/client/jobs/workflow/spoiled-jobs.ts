// The jobs in which the work of a step has made a wrong call. That work is not saved, so each run of the held job
// would repeat its effects, such as a charge. The code of a worker never changes, so it holds such a job without a run.

import { createHash } from 'node:crypto'
import type { SessionEvents } from '../../../../server/api/sessions/session-stream.ts'
import { exactJson } from '../../exact-json.ts'
import type { Suspension } from '../outcomes.ts'

const maxJobs = 100_000

/** The methods take the text of the job's event, because a handler may change the parsed data. */
export class SpoiledJobs {
  readonly #holds = new Map<string, Suspension>()

  add(jobText: string, hold: Suspension): void {
    if (this.#holds.size < maxJobs) this.#holds.set(keyOf(jobText), hold)
  }

  holdOf(jobText: string): Suspension | undefined {
    return this.#holds.size === 0 ? undefined : this.#holds.get(keyOf(jobText))
  }
}

/** New data may correct the call. */
function keyOf(jobText: string): string {
  const { id, addedAt, data } = exactJson.parse(jobText) as SessionEvents['job']
  return createHash('sha256')
    .update(String(exactJson.stringify([id, addedAt, data])))
    .digest('base64')
}
