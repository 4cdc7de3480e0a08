// Applies each command to two copies of a machine, and says what would make real instances differ. The second copy is
// restored from a snapshot before each command, and has another clock and other random numbers.
// An atomic machine has a third copy, which runs without drafts.

import { unroundedJson } from '../client/exact-json.ts'
import type { Contents } from '../machine/contents.ts'
import { StateError } from '../machine/flaws.ts'
import { type LogCommand, thrownText } from '../machine/log-commands.ts'
import { type Observer, Replica } from '../machine/replica.ts'
import type { Rules } from '../machine/rules.ts'
import { readState } from '../machine/snapshots/state-reader.ts'
import { writeState } from '../machine/snapshots/state-writer.ts'
import { shortText } from '../machine/values.ts'
import { CopiedState } from './copied-state.ts'
import { differenceAfter, differenceOf, firstDifference, shown } from './differences.ts'

export interface TwinEntry {
  readonly command: LogCommand
  readonly nowMs: number
}

/** What an entry did on one copy. */
export interface TwinOutcome {
  readonly replica: Replica
  readonly resultText: string
  /** The commands that ran, in words. */
  readonly subject: string
  readonly thrown: readonly { readonly timer: string | null; readonly command: string; readonly error: unknown }[]
  /** The clocks and `Math.random()`, if they were called. */
  readonly sources: ReadonlySet<string>
}

export class MistakeError extends Error {
  override readonly name = 'MistakeError'
}

/** Every field of a date differs after this time, also the day of the week. */
const otherClockMs = ((400 * 24 + 5) * 60 + 7) * 60_000 + 11_013
/** The checks take several snapshots for each command, so a larger saved state runs without them. */
const maxCheckedBytes = 1024 * 1024

type Which = 'first' | 'alone' | 'second' | 'without drafts'

export class Twin {
  readonly #rules: Rules
  readonly #first: Copy
  /** Null when the state is too large for the checks. */
  #snapshot: Buffer | null
  /** The newest entry of each of the last two commands, with the snapshot before it. */
  #earlier: readonly {
    readonly entry: TwinEntry
    readonly before: Buffer
    readonly outcome: TwinOutcome
    readonly after: Buffer
  }[] = []

  constructor(rules: Rules, saved: Buffer | null) {
    this.#rules = rules
    const isLarge = saved !== null && saved.length > maxCheckedBytes
    this.#first = new Copy(rules, isLarge ? 'alone' : 'first')
    if (saved !== null) this.#first.replica.restore(saved)
    this.#snapshot = isLarge ? null : snapshotOf(this.#first.replica)
  }

  get contents(): Readonly<Contents> {
    return this.#first.replica.contents as Contents
  }

  get snapshot(): Buffer {
    return this.#snapshot ?? snapshotOf(this.#first.replica)
  }

  /** Throws MistakeError, or what stops the delivery to a real instance. */
  apply(entry: TwinEntry): TwinOutcome {
    const before = this.#snapshot
    const outcome = this.#first.apply(entry)
    if (before === null) return outcome
    const after = snapshotAfter(outcome)
    const second = this.#again(entry, before)
    refuseDifference(outcome, after, second, 'on a second instance')
    refuseSharing(outcome, second)
    if (this.contents.isAtomic) refuseMisled(outcome, after, this.#again(entry, before, 'without drafts'))
    this.#snapshot = after
    // A variable outside the state may carry a value from this command to an earlier one that is replayed.
    const other = this.#earlier.findLast((earlier) => earlier.outcome.subject !== outcome.subject)
    if (other !== undefined)
      refuseDifference(
        other.outcome,
        other.after,
        this.#again(other.entry, other.before),
        `on a replay after ${outcome.subject}`,
      )
    this.#earlier = [...(other === undefined ? [] : [other]), { entry, before, outcome, after }]
    return outcome
  }

  /** Throws MistakeError if the state was changed outside a command. */
  refuseChange(subject: string): void {
    if (this.#snapshot === null) return
    const difference = differenceOf(this.#snapshot, snapshotOf(this.#first.replica))
    if (difference !== null)
      throw new MistakeError(`${subject} has changed ${difference.path}. Only commands may change the state.`)
  }

  #again(entry: TwinEntry, before: Buffer, which: Which = 'second'): TwinOutcome {
    const copy = new Copy(this.#rules, which)
    copy.replica.restore(before)
    return copy.apply(entry)
  }
}

class Copy implements Observer {
  readonly replica: Replica
  readonly #which: Which
  #ran: string[] = []
  #thrown: TwinOutcome['thrown'][number][] = []
  /** The state before the command that runs. Null when a snapshot cannot hold it. */
  #stateText: string | null = null
  #mistake: MistakeError | null = null

  constructor(rules: Rules, which: Which) {
    this.replica = new Replica(rules, this, which === 'without drafts' ? (state) => new CopiedState(state) : undefined)
    this.#which = which
  }

  apply({ command, nowMs }: TwinEntry): TwinOutcome {
    this.#ran = []
    this.#thrown = []
    this.#stateText = this.#writtenState()
    const sources = new Set<string>()
    const isFirst = this.#which === 'first' || this.#which === 'alone'
    const undo = replaceSources(isFirst ? [nowMs, 0] : [nowMs + otherClockMs, 1 - 2 ** -53], sources)
    let resultText: string
    try {
      // Each copy gets arguments of its own, as from the log.
      const delivered = unroundedJson.parse(unroundedJson.stringify(command) as string)
      resultText = this.replica.apply(delivered, nowMs, Number.POSITIVE_INFINITY)
    } finally {
      undo()
    }
    if (this.#mistake !== null) throw this.#mistake
    if (command.machine === 'upgrade') this.#ran.push(`the upgrade to version ${command.version}`)
    const subject = [...new Set(this.#ran)].slice(0, 5).join(' or ') || 'an empty command'
    return { replica: this.replica, resultText, subject, thrown: this.#thrown, sources }
  }

  ran(command: string, timer: string | null, thrown: { readonly error: unknown } | null): void {
    const subject = `the command ${command}${timer === null ? '' : ` of the timer ${shortText(timer)}`}`
    this.#ran.push(subject)
    const [before, after] = [this.#stateText, this.#writtenState()]
    this.#stateText = after
    if (thrown === null) return
    this.#thrown.push({ timer, command, error: thrown.error })
    if (before === null || after === null || before === after) return
    const { path } = firstDifference(readState(before), readState(after), 'state')
    const message = `${capital(subject)} has changed ${path}, and then failed with "${thrownText(thrown.error)}". The change stays, so check first, and change afterwards.`
    this.#mistake ??= new MistakeError(message, { cause: thrown.error })
  }

  addedJob(): void {}

  #writtenState(): string | null {
    const state = this.replica.contents?.state
    try {
      return state === undefined || this.#which !== 'first' ? null : [...writeState(state, '')].join('')
    } catch {
      // The snapshot after the entry fails for the same reason, and explains it.
      return null
    }
  }
}

/** Returns a function that undoes it. The first random number is an extreme, so the copies differ at any threshold. */
function replaceSources([nowMs, firstDraw]: readonly [number, number], used: Set<string>): () => void {
  const real = { date: Date, random: Math.random }
  const now = () => used.add('Date.now() or new Date()') && nowMs
  Math.random = () => (used.has('Math.random()') ? real.random() : used.add('Math.random()') && firstDraw)
  globalThis.Date = new Proxy(Date, {
    get: (date, key) => (key === 'now' ? now : Reflect.get(date, key)),
    apply: (date) => String(new date(now())),
    construct: (date, args, target) => Reflect.construct(date, args.length === 0 ? [now()] : args, target),
  })
  const undoTemporal = replaceTemporalNow(() => used.add('Temporal.Now') && nowMs)
  return () => {
    globalThis.Date = real.date
    Math.random = real.random
    undoTemporal()
  }
}

/** Returns a function that undoes it. */
function replaceTemporalNow(now: () => number): () => void {
  // Node.js can be built without Temporal.
  if (typeof Temporal === 'undefined') return () => {}
  const real = Object.getOwnPropertyDescriptors(Temporal.Now)
  const instant = () => Temporal.Instant.fromEpochMilliseconds(Math.trunc(now()))
  const zoned = (zone: Temporal.TimeZoneLike = Temporal.Now.timeZoneId()) => instant().toZonedDateTimeISO(zone)
  Object.assign(Temporal.Now, {
    instant,
    zonedDateTimeISO: zoned,
    plainDateTimeISO: (zone) => zoned(zone).toPlainDateTime(),
    plainDateISO: (zone) => zoned(zone).toPlainDate(),
    plainTimeISO: (zone) => zoned(zone).toPlainTime(),
  } satisfies Omit<typeof Temporal.Now, 'timeZoneId'>)
  return () => Object.defineProperties(Temporal.Now, real)
}

function snapshotOf(replica: Replica): Buffer {
  return Buffer.from([...replica.write()].join(''))
}

function snapshotAfter({ replica, subject }: TwinOutcome): Buffer {
  try {
    return snapshotOf(replica)
  } catch (cause) {
    if (!(cause instanceof StateError)) throw cause
    throw new MistakeError(cause.message.replace('a snapshot:', `a snapshot after ${subject}:`), { cause })
  }
}

function refuseDifference(first: TwinOutcome, firstSnapshot: Buffer, second: TwinOutcome, where: string): void {
  const difference = differenceAfter(first, firstSnapshot, second, snapshotAfter(second))
  if (difference === null) return
  const sources = [...first.sources.union(second.sources)]
  const remedy =
    sources.length > 0
      ? `It calls ${sources.join(' and ')}: use \`now\` and \`random\` of its third argument instead`
      : 'It may use only the state, its arguments and its context: move any variable outside of these into the state'
  const values = `is ${shown(difference.a)}, but ${shown(difference.b)} ${where}`
  throw new MistakeError(`${capital(first.subject)} is not deterministic: ${difference.path} ${values}. ${remedy}.`)
}

/** Two copies with drafts have agreed, so the drafts are the cause of this difference. */
function refuseMisled(drafted: TwinOutcome, snapshot: Buffer, plain: TwinOutcome): void {
  const difference = differenceAfter(drafted, snapshot, plain, snapshotAfter(plain))
  if (difference === null) return
  const thrown = drafted.thrown.find(({ timer }) => !plain.thrown.some((other) => other.timer === timer))
  const what = thrown
    ? `it throws "${thrownText(thrown.error)}", but not`
    : `${difference.path} is ${shown(difference.a)}, but ${shown(difference.b)}`
  throw new MistakeError(
    `Drafts have misled ${drafted.subject}: ${what} with plain values. ` +
      'A draft is a Proxy, which structuredClone and types.isMap do not recognise. Use copy() from raft-sidecar/machine. ' +
      'If a key may be "__proto__", keep it in a Map.',
    thrown && { cause: thrown.error },
  )
}

/** Two copies share an object only if it comes from outside the state. A restore would cut that link. */
function refuseSharing(first: TwinOutcome, second: TwinOutcome): void {
  const seen = new Set<object>()
  try {
    for (const { replica } of [second, first]) Array.from(writeState(replica.contents?.state ?? {}, '', seen))
  } catch (cause) {
    if (!(cause instanceof StateError)) throw cause
    const message = `${capital(first.subject)} has put an object from outside the state into ${cause.path}. Store a copy of it.`
    throw new MistakeError(message)
  }
}

function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}
