// Checks who pays. The model knows the rules of the store, and this knows what they are for: a job whose handler always
// succeeds spends an attempt only when its worker is lost or out of reach, and handlers of one group or unique key
// take turns.

import type { Run } from '../model/jobs/job.ts'
import type { Model } from '../model/model.ts'
import type { Owner, World } from '../world/world.ts'

/** What the handler of a job does: it always succeeds, it always ends its process, or it sometimes fails. */
export type JobKind = 'sound' | 'crash' | 'erratic'

/** The data of a job begins with its kind. */
export function kindOf(json: string): JobKind {
  return json.startsWith('"sound') ? 'sound' : json.startsWith('"crash') ? 'crash' : 'erratic'
}

interface Handler {
  readonly queue: string
  readonly run: Run
  readonly owner: Owner
}

/** A worker that the store has heard within this time is not out of reach. */
const reachMs = 5000
/** The 10 s for which a cancelled attempt keeps its place, on the fastest clock, less the rounding of each leader. */
const placeMs = 10_000 / 1.1 - 20

export class Blame {
  readonly #world: World
  readonly #model: () => Model
  readonly #handlers = new Set<Handler>()
  /** For some entries: their index, and a true time at which they were not in any log yet. */
  readonly #sent: (readonly [index: number, atMs: number])[] = []
  /** How many ended attempts of each queue are judged. */
  readonly #judged = new Map<string, number>()
  /** How often two jobs were lost together. */
  readonly #losses = new Map<string, number>()

  constructor(world: World, model: () => Model) {
    this.#world = world
    this.#model = model
  }

  // Attempts

  /** Judges the attempts that the last entry has ended. */
  committed(): void {
    const lost: { readonly name: string; readonly run: Run }[] = []
    for (const [name, queue] of this.#model().queues) {
      const from = this.#judged.get(name) ?? 0
      if (from === queue.ended.length) continue
      this.#judged.set(name, queue.ended.length)
      for (const run of queue.ended.slice(from)) {
        const job = queue.jobs.get(run.id)
        if (!run.isFair || job === undefined) continue
        if (kindOf(run.json) === 'sound') this.#judge(run, job.state === 'failed')
        // A job forgets all but its last ten attempts, and a full store leaves some out. The lead takes any worker.
        const isKnown = job.history.length < 10 && job.unrecorded === undefined && !run.isOfLead
        if (run.end?.outcome === 'lost' && isKnown) lost.push({ name: `${run.json} of ${name}`, run })
      }
    }
    for (const victim of lost.filter(({ run }) => kindOf(run.json) === 'sound')) {
      for (const { name, run } of lost)
        if (kindOf(run.json) === 'crash' && run.session === victim.run.session) this.#lostTogether(victim.name, name)
    }
  }

  #judge(run: Run, hasFailed: boolean): void {
    const { outcome, clusterTimeMs } = run.end as NonNullable<Run['end']>
    const wasHeard = run.refusedMs !== null && clusterTimeMs - run.refusedMs < reachMs
    if (outcome === 'done' && run.refusedMs !== null) this.#world.reached('kept outcome accepted')
    if (outcome === 'timed-out' && wasHeard)
      this.#world.violated('work that has succeeded does not run again', `${JSON.stringify(run)} only lacked room`)
    if (hasFailed && outcome !== 'lost' && outcome !== 'timed-out')
      this.#world.violated('a sound job fails only with its workers', JSON.stringify(run))
  }

  #lostTogether(victim: string, culprit: string): void {
    const pair = `${victim} beside ${culprit}`
    const count = (this.#losses.get(pair) ?? 0) + 1
    this.#losses.set(pair, count)
    this.#world.reached('sound job lost beside a crashing one')
    if (count > 2) this.#world.violated('a crashing job costs a neighbour at most two attempts', pair)
  }

  // Handlers

  /** The entry at this index was proposed at this true time, and only once. */
  proposed(index: number, atMs: number): void {
    this.#sent.push([index, atMs])
  }

  /** Returns the function to call when the handler has stopped. */
  handlerStarts(queue: string, run: Run, owner: Owner): () => void {
    for (const other of this.#handlers) {
      if (!other.owner.isAlive) this.#handlers.delete(other)
      else if (other.queue === queue)
        this.#checkOverlap(other.run.token < run.token ? other.run : run, other.run.token < run.token ? run : other.run)
    }
    const handler = { queue, run, owner }
    this.#handlers.add(handler)
    return () => this.#handlers.delete(handler)
  }

  #checkOverlap(earlier: Run, later: Run): void {
    const sharesKey = later.unique !== undefined && earlier.unique === later.unique
    const sharesGroup = later.isAlone && later.group !== null && earlier.group === later.group
    if (!sharesKey && !sharesGroup && earlier.id !== later.id) return
    // The handlers of a session that has ended count as stopped.
    if (!earlier.isFair || !this.#model().sessions.has(earlier.session)) return
    const endIndex = earlier.end?.index ?? Number.POSITIVE_INFINITY
    const endedMs = this.#sent.reduce(
      (latest, [index, atMs]) => (index <= endIndex ? Math.max(latest, atMs) : latest),
      0,
    )
    if (this.#world.trueMs - endedMs >= placeMs) return
    const message = `${JSON.stringify(later)} runs beside ${JSON.stringify(earlier)}, which ended after ${endedMs}`
    this.#world.violated(
      sharesKey ? 'handlers of one unique key take turns' : 'handlers of one group take turns',
      message,
    )
  }
}
