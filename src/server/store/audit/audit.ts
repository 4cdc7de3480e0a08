// The record of who did what: one line for each action that has changed something, or may have.
//
// An action may take several entries. For example, cancelling 2,500 jobs takes three, and a fourth ends it. Its line is
// `running` meanwhile, and counts what each entry has changed. If its node dies, a sweep ends it as `interrupted`.

import { isIndex } from '../../json/json.ts'
import { unixMs } from '../commands/fields.ts'
import type { Now } from '../entry-context.ts'
import { object, oneOf, orNull, type ValueOf } from '../shape.ts'
import { actionFields, type Signature } from './signature.ts'

export const maxAuditLines = 1000
/**
 * Time without progress after which a running action in the audit record counts as interrupted. It exceeds the time
 * that a request waits for one log entry of its action.
 */
export const maxSilenceMs = 90_000
/**
 * Actions that timers and applications repeat often. When the audit record is full and has more than `maxRoutineLines`
 * of these, their oldest line is dropped first.
 */
const routineActions: readonly string[] = ['download-backup', 'set-schedule']
const maxRoutineLines = 100
/** Actions whose audit line has the request's job filter as `detail`, such as `state=failed search=ada@example.com`. */
const filteredActions: readonly string[] = ['cancel-jobs', 'remove-jobs', 'retry-jobs', 'run-jobs']
/**
 * Matches a job filter that has only states, numbers and times. Any other parameter, including one that a later release
 * adds, counts as a user's text.
 */
const filterWithoutText = /^(?:(?:state|waitsForMessage|hasFailureJob|minPriority|maxPriority|from|to)=\S*(?: |$))+$/
const erasedFilter = 'The filter was erased'

export const AuditLine = object({
  ...actionFields,
  state: oneOf('running', 'done', 'interrupted'),
  /** Jobs or keys that were changed. Null for an action that counts nothing. */
  count: orNull(isIndex),
  /** When the action began. */
  atMs: unixMs,
  /** Index of the last entry that has changed this audit line. `clusterTimeMs` is the time of that entry. */
  index: isIndex,
  clusterTimeMs: isIndex,
})
export type AuditLine = ValueOf<typeof AuditLine>

/** What one log entry has changed, for the audit line of its action. Null when the entry has changed nothing. */
export type Effect = { readonly count: number | null; readonly detail?: string } | null

export class Audit {
  /** The audit lines, in the order of `index`. */
  #lines: readonly AuditLine[] = []
  #running: readonly AuditLine[] = []

  get lines(): readonly AuditLine[] {
    return this.#lines
  }

  /** Whether any audited action has begun and not yet ended. */
  get hasRunning(): boolean {
    return this.#running.length > 0
  }

  /** The lines of actions that have ended after this entry. */
  endedAfter(index: number): readonly AuditLine[] {
    if ((this.#lines.at(-1)?.index ?? 0) <= index) return []
    return this.#lines.filter((line) => line.index > index && line.state !== 'running')
  }

  /** Adds or updates the audit line of the action that `signature` describes. A refused action leaves no line. */
  record(signature: Signature, effect: Effect, { index, clusterTimeMs, timestampMs }: Now): void {
    const { state } = signature
    const begun = this.#running.find(({ id }) => id === signature.id)
    if (begun === undefined && effect === null) return
    const others = this.#lines.filter((line) => line !== begun)
    const added = effect?.count ?? null
    const count = added === null ? (begun?.count ?? null) : (begun?.count ?? 0) + added
    const detail = effect?.detail ?? signature.detail
    const place = { atMs: begun?.atMs ?? timestampMs, index, clusterTimeMs }
    if (state !== 'refused') others.push(auditRow({ ...signature, detail, state, count, ...place }))
    this.#keep(others)
  }

  /** Replaces the details of each audit line that quotes a user's text, such as the search of a bulk cancellation. */
  eraseFilters(): void {
    this.#keep(this.#lines.map((line) => (quotesText(line) ? { ...line, detail: erasedFilter } : line)))
  }

  /** Whether a running action has made no progress for `maxSilenceMs`, so that a sweep must end it as interrupted. */
  isDue(clusterTimeMs: number): boolean {
    const [oldest] = this.#running
    return oldest !== undefined && isAbandoned(oldest, clusterTimeMs)
  }

  /** Marks each running action that has made no progress for `maxSilenceMs` as interrupted. */
  endAbandoned(now: Now): void {
    for (const line of this.#running)
      if (isAbandoned(line, now.clusterTimeMs)) this.record({ ...line, state: 'interrupted' }, null, now)
  }

  /** Adds an audit line from a snapshot. Returns false when the line is out of order, or is newer than the snapshot. */
  load(line: AuditLine, now: Now): boolean {
    const isInOrder = (this.#lines.at(-1)?.index ?? 0) <= line.index && line.index <= now.index
    if (!isInOrder || line.clusterTimeMs > now.clusterTimeMs) return false
    this.#keep([...this.#lines, auditRow(line)])
    return true
  }

  /** Stores these audit lines. Above `maxAuditLines`, first drops the oldest line, or the oldest routine line. */
  #keep(lines: AuditLine[]): void {
    if (lines.length > maxAuditLines) {
      const routine = lines.filter(({ action }) => routineActions.includes(action))
      lines.splice(routine.length > maxRoutineLines ? lines.indexOf(routine[0] as AuditLine) : 0, 1)
    }
    this.#lines = lines
    this.#running = lines.filter(({ state }) => state === 'running')
  }
}

/** Whether the audit line quotes a user's text from a job filter. That text may be the very data that was deleted. */
export function quotesText({ action, detail }: AuditLine): boolean {
  return (
    detail !== null && filteredActions.includes(action) && detail !== erasedFilter && !filterWithoutText.test(detail)
  )
}

/** Whether the action of this audit line has made no progress for `maxSilenceMs`. */
function isAbandoned(line: AuditLine, clusterTimeMs: number): boolean {
  return clusterTimeMs - line.clusterTimeMs >= maxSilenceMs
}

/** Copies an audit line without unknown fields, and with the known fields in a fixed order. */
function auditRow({ id, action, subject, detail, by, node, state, count, atMs, index, clusterTimeMs }: AuditLine) {
  return { id, action, subject, detail, by, node, state, count, atMs, index, clusterTimeMs }
}
