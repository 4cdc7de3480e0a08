// The lines that cluster version 6 has added to the store in a snapshot (snapshot.ts), in this order:
//
//   n ["client",floor,clusterTimeMs]          a record of numbered keys; its commands follow as lines `k`
//   e {Session}
//   l {Claim}
//   c {ScheduleHead}<tab>command or data
//   q {QueueHead}                             its jobs follow
//   j ["id",isNamed,sequence,group,priority,"state",atMs,{Runs} or null]<tab>data or result
//   p {StoppingAttempt}                       these two belong to the queue, too, and exist from cluster version 9 on
//   d ["id","state",untilS]                   a kept id
//
// From cluster version 8 on, a job leaves out its last three values if they are those of the job before it.

import { since } from '../cluster-version.ts'
import { isIndex, stringJson } from '../json.ts'
import { jobStates, jsonText, name, priority } from './coordination-command.ts'
import { type Job, jobWith, noRuns, Runs } from './jobs/job.ts'
import { KeptId, unpackId } from './jobs/kept-ids.ts'
import { type Queue, type QueueCopy, QueueHead } from './jobs/queue.ts'
import { StoppingAttempt } from './jobs/stopping.ts'
import { Claim } from './locks.ts'
import { type Schedule, ScheduleHead } from './schedules.ts'
import { Session } from './sessions.ts'
import { flag, oneOf, orNull, tuple, type ValueOf } from './shape.ts'
import type { Tables } from './tables.ts'

export interface RowsCopy {
  readonly sessions: readonly Session[]
  readonly claims: readonly Claim[]
  readonly schedules: readonly Schedule[]
  readonly queues: readonly QueueCopy[]
}

const NumberedRecord = tuple(name, isIndex, isIndex)
const identity = [name, flag, isIndex, orNull(name), priority] as const
const ShortJobHead = tuple(...identity)
const JobHead = tuple(...identity, oneOf(...jobStates), isIndex, orNull(Runs))

export function copyRows({ sessions, locks, schedules, queues }: Tables): RowsCopy {
  return {
    sessions: sessions.all(),
    claims: locks.all(),
    schedules: schedules.all(),
    queues: queues.all().map((queue) => queue.copy()),
  }
}

export function* encodeRows(
  { sessions, claims, schedules, queues }: RowsCopy,
  version: number,
): Generator<string, void, undefined> {
  for (const session of sessions) yield `e ${JSON.stringify(session)}\n`
  for (const claim of claims) yield `l ${JSON.stringify(claim)}\n`
  for (const { json, ...head } of schedules) yield `c ${JSON.stringify(head)}\t${json}\n`
  for (const { head, jobs, stopping, keptIds } of queues) {
    yield `q ${JSON.stringify(head)}\n`
    for (const ofState of jobs) yield* jobLines(ofState, version >= since.shortForms)
    for (const attempt of stopping) yield `p ${JSON.stringify(attempt)}\n`
    for (const packed of keptIds) yield `d ${JSON.stringify(unpackId(packed))}\n`
  }
}

/** Neighbours usually share their time and their runs, which take most of the time to print. */
function* jobLines(jobs: readonly Job[], mayShorten: boolean): Generator<string, void, undefined> {
  let last: Job | undefined
  let end = ''
  for (const job of jobs) {
    const { id, isNamed, sequence, group, priority, state, atMs, runs, json } = job
    const before = end
    if (last?.runs !== runs || last.atMs !== atMs)
      end = `,${JSON.stringify([state, atMs, runs === noRuns ? null : runs]).slice(1)}`
    last = job
    const rest = mayShorten && end === before ? ']' : end
    yield `j [${stringJson(id)},${isNamed},${sequence},${group && stringJson(group)},${priority}${rest}\t${json}\n`
  }
}

/** Refuses every row that would break a rule of its table, because a snapshot may come from anywhere. */
export class RowReader {
  readonly #tables: Tables
  #queue: Queue | null = null
  #lastSession = 0
  #lastClaim: Claim | null = null
  #lastJob: ValueOf<typeof JobHead> | null = null
  readonly #sequences = new Set<number>()

  constructor(tables: Tables) {
    this.#tables = tables
  }

  /** Returns whether the row was valid. `json` is the valid JSON text after the tab, or null. */
  read(kind: string, head: unknown, json: string | null): boolean {
    switch (kind) {
      case 'j ':
        return jsonText(json) && this.#job(head, json)
      case 'n ':
        if (!NumberedRecord(head) || head[2] > this.#tables.now.clusterTimeMs) return false
        this.#tables.numberedKeys.use(...head)
        return true
      case 'p ':
        if (!StoppingAttempt(head) || !this.#hasSession(head.session) || this.#queue === null) return false
        if (this.#queue.jobs.stopping.get(head.id) || this.#queue.jobs.get(head.id)?.state === 'running') return false
        this.#queue.jobs.setStopping(head, true)
        return true
      case 'd ':
        if (!KeptId(head) || this.#queue === null || this.#queue.usesId(head[0])) return false
        this.#queue.keptIds.add(head)
        return true
      case 'e ':
        return Session(head) && this.#session(head)
      case 'l ':
        return Claim(head) && this.#claim(head)
      case 'c ':
        if (!ScheduleHead(head) || !jsonText(json)) return false
        this.#tables.schedules.put({ ...head, json })
        return true
      default:
        return kind === 'q ' && QueueHead(head) && this.#queueHead(head)
    }
  }

  #session(session: Session): boolean {
    const { sessions, now } = this.#tables
    if (session.number <= this.#lastSession || session.number > now.index || this.#hasSession(session.id)) return false
    this.#lastSession = session.number
    sessions.add(session)
    return true
  }

  #claim(claim: Claim): boolean {
    const { locks, now } = this.#tables
    const before = this.#lastClaim
    const isInLine =
      claim.state === 'waiting'
        ? before?.lock === claim.lock && before.index < claim.index
        : locks.holderOf(claim.lock) === undefined
    if (!isInLine || Math.max(claim.index, claim.token) > now.index) return false
    if (!this.#hasSession(claim.session) || locks.find(claim) !== undefined) return false
    this.#lastClaim = claim
    locks.add(claim)
    return true
  }

  #queueHead(head: QueueHead): boolean {
    const { queues } = this.#tables
    if (queues.get(head.name) !== undefined || !head.workers.every(({ session }) => this.#hasSession(session)))
      return false
    this.#queue = queues.change(head.name)
    this.#queue.loadHead(head)
    this.#lastJob = null
    return true
  }

  #job(head: unknown, json: string): boolean {
    const { queues, now } = this.#tables
    if (JobHead(head)) this.#lastJob = head
    else if (!ShortJobHead(head) || this.#tables.version < since.shortForms) return false
    if (this.#queue === null || this.#lastJob === null) return false
    const [id, isNamed, sequence, group, priority] = head
    const { 5: state, 6: atMs } = this.#lastJob
    const runs = this.#lastJob[7] ?? noRuns
    if (sequence > queues.sequence || this.#sequences.has(sequence) || this.#queue.usesId(id)) return false
    if (state === 'running' && this.#queue.jobs.stopping.get(id) !== undefined) return false
    const hasRightWorker =
      runs.session === null ? state !== 'running' : state === 'running' && this.#queue.workers.has(runs.session)
    if (!hasRightWorker || runs.token > now.index) return false
    this.#sequences.add(sequence)
    this.#queue.loadJob(jobWith({ id, isNamed, sequence, group, priority }, state, atMs, runs, json))
    return true
  }

  #hasSession(id: string): boolean {
    return this.#tables.sessions.get(id) !== undefined
  }
}
