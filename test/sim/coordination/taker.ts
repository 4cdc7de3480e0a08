// A worker that asks for its jobs, as far as it does that. It uses every kind of finish, and sometimes pauses its queue
// for a time. Its takes get lost, repeated and overtaken like any other request. It runs whatever its stream brings.

import type { FinishJob, TakeJobs } from '../../../src/server/store/commands/job-changes.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Outcome } from './flow.ts'
import { NumberedClient } from './numbered-client.ts'
import type { Session } from './session.ts'
import { storeCommand } from './stage.ts'

/** It asks for no more while it runs or awaits so many jobs of a queue. */
const capacity = 3
const lockMs = 4000

export class Taker {
  readonly #session: Session
  readonly #client: NumberedClient
  /** Only a worker without slots names a lock, so that all its jobs have it. */
  readonly #lockMs: number | undefined

  constructor(session: Session, hasSlots: boolean) {
    this.#session = session
    this.#lockMs = hasSlots ? undefined : lockMs
    this.#client = new NumberedClient(session.stage, session.process.random)
  }

  /** Resolves when the session is over. */
  async run(queue: string): Promise<void> {
    const session = this.#session
    const { stage, process } = session
    while (!session.isOver) {
      const command = this.#command(queue)
      if (command !== null && !stage.isHealed && process.random.chance(0.5))
        await this.#client.send([storeCommand(command)])
      else if (command !== null) await session.insist(command)
      await session.sleep(stage.isHealed ? 300 : process.random.exponential(1200))
    }
  }

  /** The outcome with further wishes, and perhaps a take of the next job. */
  finishOf(finish: FinishJob): readonly (FinishJob | TakeJobs)[] {
    const { stage, process } = this.#session
    const { random } = process
    const wishes: Partial<Outcome> = {
      ...(finish.outcome === 'released' && random.chance(0.4) && { outcome: 'lost' }),
      ...random.pick([{}, { toFront: true }, { toBack: true }]),
      ...random.pick([{}, {}, { deletes: true }, { trim: { count: random.below(3) } }, { trim: { ageMs: 2000 } }]),
    }
    const next = random.chance(0.6) ? [this.#take(finish.queue as string, 1)] : []
    return [{ ...finish, ...(!stage.isHealed && wishes) }, ...next]
  }

  #command(queue: string): TableCommand | null {
    const { id, stage, process } = this.#session
    const { random } = process
    const modelled = stage.model.queue(queue)
    const hasRoom = modelled.runningOn(id).length + modelled.takes.waitingOf(id) < capacity
    if (stage.isHealed) return hasRoom ? alone([{ ...this.#take(queue, 2), waits: true }]) : null
    if (random.chance(0.05)) return { op: 'configure', queue, settings: {}, pauseForMs: random.pick([0, 1500, 4000]) }
    const counts = random.pick(hasRoom ? [[1], [1], [2], [1, 1], [0], [1, 0], [0, 1]] : [[], [], [0]])
    return counts.length === 0 ? null : alone(counts.map((count) => this.#take(queue, count)))
  }

  #take(queue: string, count: number): TakeJobs {
    const { id, process } = this.#session
    return { op: 'take', queue, session: id, count, waits: process.random.chance(0.4), lockMs: this.#lockMs }
  }
}

/** Each take is a transaction of its own. */
function alone(takes: readonly TakeJobs[]): TableCommand {
  return { op: 'transactions', list: takes.map((take) => ({ changes: [take] })) }
}
