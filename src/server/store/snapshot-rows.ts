// The lines that cluster version 6 has added to the store in a snapshot (snapshot.ts), in this order:
//
//   n ["client",floor,clusterTimeMs]          a record of numbered keys; its commands follow as lines `k`
//   e {Session}
//   l {Claim}
//   c {ScheduleHead}<tab>command or data
//   q {QueueHead}                             its jobs follow
//   j ["id",isNamed,sequence,group,priority,"state",atMs,{Runs} or null]<tab>data or result
//
// From cluster version 8 on, a job leaves out its last three values if they are those of the job before it. Version 9
// has added these:
//
//   f {Family}                                both before the first queue
//   r {SavedLink}                                from version 10 on, a fixed result follows after a tab
//   x {SavedDetails}                          both before the job that they belong to
//   m "name"<tab>an entry of its meta
//   p {StoppingAttempt}                       these four after the jobs of their queue
//   d ["id","state",untilS]                   a kept id
//   a "id"<tab>data of a done job
//   g {GroupRecord}
//   b {Backups}                               both after the last queue
//   u {AuditLine}
//
// Version 10 has added these, after all others:
//
//   o {RoomHead}
//   w {RefusedAttempt}
//   v {ApplicationRecord}
//
// Version 11 has added:
//
//   t {ListenerRecord}
//
// Version 12 has added:
//
//   y {RosterRecord}
//   z index                                   the newest erasure

import { since } from '../../common/cluster-version.ts'
import { isIndex, stringJson } from '../json/json.ts'
import { type ApplicationRecord, fitsLog, noApplication } from './application.ts'
import type { AuditLine } from './audit/audit.ts'
import { type Backups, loadBackups, noBackups } from './backups.ts'
import type { Family, FamilyLink } from './jobs/families.ts'
import { type Details, hasEnded, hasStarted, type Job, jobWith, noDetails, noRuns } from './jobs/job.ts'
import { unpackId } from './jobs/kept-ids.ts'
import { patched } from './jobs/meta.ts'
import type { Queue, QueueCopy, QueueHead } from './jobs/queue.ts'
import type { RefusedAttempt } from './jobs/refused.ts'
import type { RoomHead } from './jobs/room.ts'
import type { ListenerRecord } from './listeners.ts'
import type { Claim } from './locks.ts'
import { noRoster, type RosterRecord } from './roster.ts'
import { rowShapes } from './row-shapes.ts'
import type { Schedule } from './schedules.ts'
import type { Session } from './sessions.ts'
import type { ValueOf } from './shape.ts'
import type { Tables } from './tables.ts'

export interface RowsCopy {
  readonly sessions: readonly Session[]
  readonly claims: Iterable<Claim>
  readonly schedules: readonly Schedule[]
  readonly families: Iterable<Family>
  readonly links: Iterable<FamilyLink>
  readonly queues: readonly QueueCopy[]
  readonly backups: Backups
  readonly audit: readonly AuditLine[]
  readonly room: RoomHead | undefined
  readonly refused: Iterable<RefusedAttempt>
  readonly application: ApplicationRecord
  readonly listeners: ListenerRecord
  readonly roster: RosterRecord
  readonly erasureIndex: number
}

export function copyRows({
  sessions,
  locks,
  schedules,
  queues,
  backups,
  audit,
  application,
  listeners,
  roster,
  erasureIndex,
}: Tables): RowsCopy {
  return {
    sessions: sessions.all(),
    claims: locks.copy(),
    schedules: schedules.all(),
    ...queues.families.copy(),
    queues: queues.all().map((queue) => queue.copy()),
    backups,
    audit: audit.lines,
    ...queues.room.copy(),
    application,
    listeners: { ...listeners },
    roster,
    erasureIndex,
  }
}

export function* encodeRows(copy: RowsCopy, version: number): Generator<string, void, undefined> {
  const { sessions, claims, schedules, families, links, queues, backups, audit, room, refused } = copy
  const { application, listeners, roster } = copy
  for (const session of sessions) yield `e ${JSON.stringify(session)}\n`
  for (const claim of claims) yield `l ${JSON.stringify(claim)}\n`
  for (const { json, ...head } of schedules) yield `c ${JSON.stringify(head)}\t${json}\n`
  for (const family of families) yield `f ${JSON.stringify(family)}\n`
  for (const { result, ...link } of links)
    yield `r ${JSON.stringify(link)}${result === undefined ? '' : `\t${result}`}\n`
  for (const { head, jobs, stopping, keptIds, keptData, groups } of queues) {
    yield `q ${JSON.stringify(head)}\n`
    for (const ofState of jobs) yield* jobLines(ofState, version >= since.shortJobRows)
    for (const attempt of stopping) yield `p ${JSON.stringify(attempt)}\n`
    for (const packed of keptIds) yield `d ${JSON.stringify(unpackId(packed))}\n`
    for (const { id, json } of keptData) yield `a ${stringJson(id)}\t${json}\n`
    for (const record of groups) yield `g ${JSON.stringify(record)}\n`
  }
  if (backups !== noBackups) yield `b ${JSON.stringify(backups)}\n`
  for (const line of audit) yield `u ${JSON.stringify(line)}\n`
  if (room !== undefined) yield `o ${JSON.stringify(room)}\n`
  for (const attempt of refused) yield `w ${JSON.stringify(attempt)}\n`
  if (application !== noApplication) yield `v ${JSON.stringify(application)}\n`
  if (listeners.lastCommand > 0 || listeners.members.length > 0 || listeners.lull !== undefined)
    yield `t ${JSON.stringify(listeners)}\n`
  if (roster !== noRoster) yield `y ${JSON.stringify(roster)}\n`
  if (copy.erasureIndex > 0) yield `z ${copy.erasureIndex}\n`
}

/**
 * Yields the snapshot lines of jobs. Neighbouring jobs usually have the same time and record of attempts, so the JSON
 * of those fields is reused to save time.
 */
function* jobLines(jobs: Iterable<Job>, mayShorten: boolean): Generator<string, void, undefined> {
  let last: Job | undefined
  let end = ''
  for (const job of jobs) {
    const { id, isNamed, sequence, group, priority, state, atMs, runs, json, details } = job
    if (details !== noDetails) {
      yield `x ${JSON.stringify({ ...details, meta: undefined })}\n`
      for (const [name, value] of details.meta?.entries ?? []) yield `m ${stringJson(name)}\t${value}\n`
    }
    const before = end
    if (last?.runs !== runs || last.atMs !== atMs)
      end = `,${JSON.stringify([state, atMs, runs === noRuns ? null : runs]).slice(1)}`
    last = job
    const rest = mayShorten && end === before ? ']' : end
    yield `j [${stringJson(id)},${isNamed},${sequence},${group && stringJson(group)},${priority}${rest}\t${json}\n`
  }
}

/** Whether the JSON text exists and has no carriage return, which would break its line in a stream of events. */
function isOneLine(json: string | null): json is string {
  return json !== null && !json.includes('\r')
}

interface RowKind {
  /** The first cluster version that has such rows. */
  readonly version: number
  readonly isValid: (head: unknown, json: string | null, version: number) => boolean
}

/** Describes one kind of snapshot row by the first cluster version that has it, and by its validator. */
function rowKind(version: number, isValid: RowKind['isValid']): RowKind {
  return { version, isValid }
}

const rowKinds: Readonly<Record<string, RowKind>> = {
  'n ': rowKind(since.tables, rowShapes.numbered),
  'e ': rowKind(since.tables, rowShapes.session),
  'l ': rowKind(since.tables, rowShapes.claim),
  'c ': rowKind(since.tables, (head, json) => rowShapes.schedule(head) && isOneLine(json)),
  'q ': rowKind(since.tables, rowShapes.queue),
  'j ': rowKind(
    since.tables,
    (head, json, version) =>
      isOneLine(json) && ((version >= since.shortJobRows && rowShapes.shortJob(head)) || rowShapes.job(head)),
  ),
  'f ': rowKind(since.laterJobRows, rowShapes.family),
  'r ': rowKind(since.laterJobRows, (head, json) => rowShapes.link(head) && (head.ended !== 'done' || isOneLine(json))),
  'x ': rowKind(since.laterJobRows, rowShapes.details),
  'm ': rowKind(since.laterJobRows, (head, json) => rowShapes.name(head) && isOneLine(json)),
  'p ': rowKind(since.laterJobRows, rowShapes.stopping),
  'd ': rowKind(since.laterJobRows, rowShapes.keptId),
  'a ': rowKind(since.laterJobRows, (head, json) => rowShapes.name(head) && isOneLine(json)),
  'g ': rowKind(since.laterJobRows, rowShapes.group),
  'b ': rowKind(since.backupReports, rowShapes.backups),
  'u ': rowKind(since.audit, rowShapes.audit),
  'o ': rowKind(since.roomRules, rowShapes.room),
  'w ': rowKind(since.roomRules, rowShapes.refused),
  'v ': rowKind(since.instances, rowShapes.application),
  't ': rowKind(since.listeners, rowShapes.listeners),
  'y ': rowKind(since.keptMembers, rowShapes.roster),
  'z ': rowKind(since.erasures, isIndex),
}

/**
 * Checks one snapshot row alone, as `RowReader.read` does but without other rows. A new kind of row must be added to
 * both `rowKinds` and `RowReader.read`.
 */
export function hasRowShape(kind: string, head: unknown, json: string | null, version: number): boolean {
  const known = rowKinds[kind]
  return known !== undefined && version >= known.version && known.isValid(head, json, version)
}

/**
 * Refuses every row whose structure or references would break its table, because a snapshot may come from anywhere. It
 * checks no limit: row-shapes.ts says why.
 */
export class RowReader {
  readonly #tables: Tables
  #queue: Queue | null = null
  #lastSession = 0
  #lastClaim: Claim | null = null
  #lastJob: ValueOf<typeof rowShapes.job> | null = null
  /** The details that were read for the next job row. `#meta` holds that job's meta. */
  #details: ValueOf<typeof rowShapes.details> | null = null
  readonly #meta: [string, string][] = []
  readonly #sequences = new Set<number>()
  readonly #texts = new Map<string, string>()

  constructor(tables: Tables) {
    this.#tables = tables
  }

  /** Returns whether the row was valid. `json` is the valid JSON text after the tab, or null. */
  read(kind: string, head: unknown, json: string | null): boolean {
    switch (kind) {
      case 'j ':
        return isOneLine(json) && this.#job(head, json)
      case 'n ':
        if (!rowShapes.numbered(head) || head[2] > this.#tables.now.clusterTimeMs) return false
        this.#tables.numberedKeys.use(...head)
        return true
      case 'e ':
        return rowShapes.session(head) && this.#session(head)
      case 'l ':
        return rowShapes.claim(head) && this.#claim(head)
      case 'c ':
        if (!rowShapes.schedule(head) || !isOneLine(json)) return false
        this.#tables.schedules.put(Object.assign(head, { json }))
        return true
      case 'q ':
        return rowShapes.queue(head) && this.#loadQueueHead(head)
      case 'b ':
        if (this.#tables.version < since.backupReports || !rowShapes.backups(head)) return false
        this.#tables.backups = loadBackups(head)
        return true
      case 'u ':
        return (
          this.#tables.version >= since.audit &&
          rowShapes.audit(head) &&
          this.#tables.audit.load(head, this.#tables.now)
        )
      case 'o ':
        return (
          this.#tables.version >= since.roomRules && rowShapes.room(head) && this.#tables.queues.room.loadHead(head)
        )
      case 'w ':
        return (
          this.#tables.version >= since.roomRules &&
          rowShapes.refused(head) &&
          this.#tables.queues.room.loadRefused(head)
        )
      case 't ':
        if (this.#tables.version < since.listeners || !rowShapes.listeners(head)) return false
        Object.assign(this.#tables.listeners, { members: head.members, lastCommand: head.lastCommand })
        if (this.#tables.version >= since.lulls && head.lull !== undefined)
          Object.assign(this.#tables.listeners, { safeIndexes: head.safeIndexes, lull: head.lull })
        if (this.#tables.version >= since.skippedEnds && head.skippedEnd !== undefined)
          this.#tables.listeners.skippedEnd = head.skippedEnd
        return head.lastCommand <= this.#tables.now.index
      case 'y ':
        if (this.#tables.version < since.keptMembers || !rowShapes.roster(head)) return false
        this.#tables.roster = head
        return true
      case 'z ':
        if (this.#tables.version < since.erasures || !isIndex(head)) return false
        this.#tables.erasureIndex = head
        return head <= this.#tables.now.index
      case 'v ':
        if (this.#tables.version < since.instances || !rowShapes.application(head)) return false
        this.#tables.application = head
        return fitsLog(head, this.#tables.now.index)
      default:
        return this.#tables.version >= since.laterJobRows && this.#laterRow(kind, head, json)
    }
  }

  /** Loads a session's row. Returns false if the row is invalid. */
  #session(session: Session): boolean {
    const { sessions, now } = this.#tables
    if (session.number <= this.#lastSession || session.number > now.index || this.#hasSession(session.id)) return false
    this.#lastSession = session.number
    sessions.add(session)
    return true
  }

  /** Loads the row of a lock's holder or waiter. Returns false if the row is invalid. */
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

  #loadQueueHead(head: QueueHead): boolean {
    const { queues } = this.#tables
    if (queues.get(head.name) !== undefined || !head.workers.every(({ session }) => this.#hasSession(session)))
      return false
    this.#queue = queues.change(head.name)
    this.#queue.loadHead(head)
    this.#lastJob = null
    return true
  }

  /** Loads a job's row into the queue that was read last. Returns false if the row is invalid. */
  #job(head: unknown, json: string): boolean {
    const { queues, now } = this.#tables
    if (rowShapes.job(head)) this.#lastJob = head
    else if (!rowShapes.shortJob(head) || this.#tables.version < since.shortJobRows) return false
    if (this.#queue === null || this.#lastJob === null) return false
    const { jobs, keptIds, workers } = this.#queue
    const [id, isNamed, sequence, group, priority] = head
    const { 5: state, 6: atMs } = this.#lastJob
    const runs = this.#lastJob[7] ?? noRuns
    for (const attempt of runs.history)
      if (attempt.label !== undefined) Object.assign(attempt, { label: this.#shared(attempt.label) })
    const job = jobWith({
      id,
      isNamed,
      sequence,
      group,
      priority,
      state,
      atMs,
      runs,
      json,
      details: this.#takePendingDetails(),
    })
    if (sequence === 0 || sequence > queues.sequence || this.#sequences.has(sequence)) return false
    if (jobs.getStored(id) !== undefined || keptIds.stateOf(id) !== undefined || !this.#fits(job, this.#queue))
      return false
    const hasRightWorker =
      runs.session === null ? state !== 'running' : state === 'running' && workers.has(runs.session)
    if (!hasRightWorker || runs.token > now.index) return false
    this.#sequences.add(sequence)
    this.#queue.loadJob(job)
    return true
  }

  #takePendingDetails(): Details {
    if (this.#details === null) return noDetails
    const { name, addedMs, settings, unique, parent, family, failedStep, isAway, awaiting, edits, place, waits } =
      this.#details
    const { otherFailedSteps, hasFailureJob, isWorkDone, unseen } = this.#details
    const meta = patched(null, this.#meta.splice(0))
    this.#details = null
    if (parent !== undefined) Object.assign(parent, { id: this.#shared(parent.id) })
    return {
      name,
      addedMs,
      settings,
      unique,
      parent,
      family,
      failedStep,
      otherFailedSteps,
      hasFailureJob,
      isWorkDone,
      isAway,
      awaiting,
      edits,
      place,
      waits,
      unseen,
      meta,
    }
  }

  /**
   * Interns a string. Many jobs repeat a worker's label or a parent's id, and the store's size assumes that they share
   * one string.
   */
  #shared(text: string): string {
    return this.#texts.getOrInsert(text, text)
  }

  /**
   * Whether the job's state and details agree with each other, and with the jobs and attempts that were read so far.
   */
  #fits(job: Job, { jobs }: Queue): boolean {
    const { unique, isAway, family, awaiting, parent } = job.details
    const shelved = parent?.shelved
    if (shelved !== undefined && (job.state !== 'cancelled' || unique !== undefined)) return false
    const state = shelved === undefined ? job.state : shelved === 'blocked' ? shelved : 'waiting'
    if (job.state === 'running' && (isAway || jobs.stopping.get(job.id) !== undefined)) return false
    if (awaiting !== undefined && state !== 'blocked' && state !== 'cancelled') return false
    const waitsForChildren = awaiting === undefined || awaiting.forChildren
    if (state === 'blocked' && (!isAway || (waitsForChildren && (family === undefined || !hasStarted(job)))))
      return false
    if (unique === undefined || hasEnded(job)) return true
    return (hasStarted(job) ? jobs.uniqueKeys.holderOf(unique) : jobs.uniqueKeys.unstartedOf(unique)) === undefined
  }

  /**
   * Loads a row about families, job details, groups, kept ids, kept data or stopping attempts. Cluster version 9 has
   * added these rows. Returns false if the row is invalid.
   */
  #laterRow(kind: string, head: unknown, json: string | null): boolean {
    const { families, sequence } = this.#tables.queues
    const queue = this.#queue
    if (kind === 'f ') {
      if (!rowShapes.family(head) || queue !== null || head.number > sequence || families.get(head.number)) return false
      families.set(head)
    } else if (kind === 'r ') {
      if (!rowShapes.link(head) || families.get(head.family) === undefined || families.linkAt(head)) return false
      if (head.ended === 'done' && !isOneLine(json)) return false
      const { family, step, position, id, ended, error } = head
      const result = ended === 'done' ? (json as string) : undefined
      // A spread would give each link its own hidden class in V8.
      const link = { family, step, position, queue: head.queue, id }
      families.link(ended === undefined ? link : { ...link, ended, error, result })
    } else if (queue === null) return false
    else if (kind === 'x ' && rowShapes.details(head) && this.#details === null) this.#details = head
    else if (kind === 'm ' && rowShapes.name(head) && isOneLine(json) && this.#details !== null)
      this.#meta.push([head, json])
    else if (kind === 'g ' && rowShapes.group(head)) queue.jobs.groups.load(head)
    else if (kind === 'd ' && rowShapes.keptId(head) && !queue.jobs.getStored(head[0]) && !queue.usesId(head[0]))
      queue.keptIds.add(head)
    else if (kind === 'p ' && rowShapes.stopping(head) && (head.isLocked || this.#hasSession(head.session))) {
      if (queue.jobs.stopping.get(head.id) || queue.jobs.getStored(head.id)?.state === 'running') return false
      if (head.isEvicted && queue.jobs.stopping.evicted !== undefined) return false
      queue.jobs.setStopping(head, true)
    } else {
      const job = kind === 'a ' && rowShapes.name(head) ? queue.jobs.getStored(head) : undefined
      if (job?.state !== 'done' || !isOneLine(json) || queue.jobs.keptData.of(job) !== undefined) return false
      queue.jobs.keptData.add(job, { json })
    }
    return true
  }

  #hasSession(id: string): boolean {
    return this.#tables.sessions.get(id) !== undefined
  }
}
