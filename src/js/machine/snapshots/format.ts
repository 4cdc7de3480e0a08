// The form of a machine's contents in snapshots. A snapshot has one JSON value on each line:
//
//   {"machine":1,"version":2,"names":["hold","pay"],"draws":0}     the format, and what the log has declared
//   ["timer","hold/A1",1798761600000,"release","{}"]               name, due time, command, arguments
//   ["outbox","mails",{"count":7,"hash":81},true,"c4f1"]           queue, start, whether it is marked, movingId
//   ["job","{\"addJob\":\"mails\",\"data\":1}"]                    a job of the outbox above
//   ["state",{"seats":{"$map":[]}}]                                the user's state; see state-writer.ts
//
// Before the first command, the snapshot is only {"machine":1}. Digests hash the same text, so it must not change.
// An atomic machine has format 2. Its timers may end with the queue for which they wait. A machine that has freed
// outboxes has format 3. Its first line has two more fields.
//
// The first line may also have `errors`. They can differ between instances, so they are not part of the contents or of
// a digest.

import { type MachineUsage, machineLimits } from '../../../common/machine-limits.ts'
import { type Contents, newContents } from '../contents.ts'
import { writeOrderedHash } from '../hash/ordered-hash.ts'
import { type Mark, Outbox } from '../outbox.ts'
import { readStateInPieces } from './piece-reader.ts'
import type { Recorder } from './recorder.ts'
import { portionLength, writeTape } from './state-writer.ts'
import type { Tape } from './tape.ts'

type Row =
  ['timer', string, number, string, string, string?] | ['outbox', string, Mark, boolean, string] | ['job', string]

const formats = { plain: 1, atomic: 2, freed: 3 } as const
const stateStart = '["state",'
const lineEnd = 0x0a

/** What a call has thrown, for a caller that repeats it with its key. */
export interface SavedError {
  readonly index: number
  readonly atMs: number
  readonly error: { readonly name?: string; readonly code?: string | number }
}

export type StateSize = Pick<MachineUsage, 'stateBytes' | 'entries'>

/**
 * The text of this moment, in portions. Taking a portion throws when a snapshot cannot hold the state. `onSize` is
 * called at the end of the state, or at its limit.
 */
export function writeContents(
  contents: Contents | null,
  recorder: Recorder,
  { errors, onSize }: { readonly errors?: readonly SavedError[]; readonly onSize?: (size: StateSize) => void } = {},
): Generator<string> {
  return portionsOf(contents && noteAll(contents, measured(recorder.begin(contents.state, 'text'), onSize)), errors)
}

function* measured(tape: Tape, onSize?: (size: StateSize) => void): Generator<string> {
  let stateBytes = 0
  for (const portion of writeTape(tape, 'Cannot take a snapshot')) {
    stateBytes += Buffer.byteLength(portion)
    if (stateBytes > machineLimits.stateBytes) break
    yield portion
  }
  onSize?.({ stateBytes, entries: tape.mostEntries })
  if (stateBytes > machineLimits.stateBytes)
    throw new RangeError('Cannot take a snapshot: the state exceeds 500 MB. Delete old entries with a command.')
}

export function stateBytesIn(snapshot: Buffer): number {
  return snapshot.subarray(snapshot.lastIndexOf(lineEnd, -2) + 1 + stateStart.length, -2).length
}

export function errorsIn(snapshot: Buffer): readonly SavedError[] {
  return JSON.parse(snapshot.toString('utf8', 0, snapshot.indexOf(lineEnd))).errors ?? []
}

/** The text that the digest hashes. An atomic state is known to be fit, so a walk takes the place of its text. */
export function writeForDigest(contents: Contents | null, recorder: Recorder): Generator<string> {
  return contents?.isAtomic
    ? portionsOf(noteAll(contents, writeOrderedHash(recorder.begin(contents.state, 'hash'))))
    : writeContents(contents, recorder)
}

/** A timer or a job never changes, so lists of them are enough. */
function noteAll({ isAtomic, version, names, draws, timers, outboxes, firstCount }: Contents, state: Iterable<string>) {
  const head = { machine: isAtomic ? formats.atomic : formats.plain, version, names: [...names], draws }
  return {
    head: firstCount === 0 ? head : { ...head, machine: formats.freed, isAtomic, firstCount },
    timers: [...timers],
    outboxes: [...outboxes].map(([queue, { start, isMarked, movingId, jobs }]) => ({
      row: ['outbox', queue, start, isMarked, movingId] as Row,
      jobs: [...jobs],
    })),
    state,
  }
}

type Notes = ReturnType<typeof noteAll>

function* portionsOf(notes: Notes | null, errors: readonly SavedError[] = []): Generator<string> {
  if (notes === null) return yield `{"machine":${formats.plain}}\n`
  let text = `${JSON.stringify({ ...notes.head, ...(errors.length > 0 && { errors }) })}\n`
  for (const row of rowsOf(notes)) {
    text += `${JSON.stringify(row)}\n`
    if (text.length < portionLength) continue
    yield text
    text = ''
  }
  yield text + stateStart
  yield* notes.state
  yield ']\n'
}

function* rowsOf({ timers, outboxes }: Notes): Generator<Row> {
  for (const { name, dueMs, command, args, waitsFor } of timers)
    yield waitsFor === undefined
      ? ['timer', name, dueMs, command, args]
      : ['timer', name, dueMs, command, args, waitsFor]
  for (const { row, jobs } of outboxes) {
    yield row
    for (const { text } of jobs) yield ['job', text]
  }
}

export function readContents(bytes: Buffer): Contents | null {
  if (!/^\{"machine":[123][,}]/.test(bytes.toString('latin1', 0, 20)))
    throw new TypeError(
      'Cannot restore the snapshot: it is not from defineMachine, or from a later release of raft-sidecar. ' +
        'Start the application that wrote it.',
    )
  if (bytes.at(-1) !== lineEnd) throw new TypeError('Cannot restore the snapshot: its last line is incomplete.')
  const rowsAt = bytes.indexOf(lineEnd) + 1
  const head = JSON.parse(bytes.toString('utf8', 0, rowsAt))
  const { version, names, draws, isAtomic = head.machine === formats.atomic, firstCount = 0 } = head
  if (version === undefined) return null
  const lastAt = bytes.lastIndexOf(lineEnd, -2) + 1
  if (bytes.toString('latin1', lastAt, lastAt + stateStart.length) !== stateStart)
    throw new TypeError('Cannot restore the snapshot: it ends before the state.')
  const state = readStateInPieces(bytes.subarray(lastAt + stateStart.length, -2))
  const contents = { ...newContents({ version, names, draws, isAtomic }, state), firstCount }
  let outbox = new Outbox()
  for (const row of rowsIn(bytes.subarray(rowsAt, lastAt))) {
    if (row[0] === 'timer')
      contents.timers.set({ name: row[1], dueMs: row[2], command: row[3], args: row[4], waitsFor: row[5] })
    else if (row[0] === 'job') outbox.add(row[1])
    else {
      outbox = new Outbox(row[2], row[3], row[4])
      contents.outboxes.set(row[1], outbox)
    }
  }
  return contents
}

function* rowsIn(lines: Buffer): Generator<Row> {
  for (let start = 0; start < lines.length;) {
    const end = lines.indexOf(lineEnd, start)
    yield JSON.parse(lines.toString('utf8', start, end))
    start = end + 1
  }
}
