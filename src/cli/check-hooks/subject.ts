// The application that `check-hooks` tests, with the commands that it gets and its first result for each command.

import { isUtf8 } from 'node:buffer'
import { createHash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { pushAll } from '../../common/lists.ts'
import type { ApplyOutcome } from '../../server/delivery/hooks.ts'
import type { Description } from '../../server/delivery/release/machine.ts'
import type { Entry } from '../../server/raft/entry.ts'
import { type ApplyBodyOptions, applyBody } from './apply-body.ts'
import { clipped, Failure, Skip } from './finding.ts'
import type { FetchedSnapshot, HookCaller, OpenedSnapshot } from './hooks.ts'
import type { SampleLog } from './log.ts'

/** The state of an application as far as its hooks show it. */
export interface State {
  /** Index of the last applied command. Null for a listener that saves none. */
  readonly position: number | null
  /** Digest of the snapshot. Null: there are no snapshots, or two snapshots of the same state differ. */
  readonly digest: string | null
}

/** Largest number of commands in a batch. */
const batchCommands = 1000

/** The application under test, with the commands that it gets and its first result for each command. */
export class Subject {
  readonly hooks: HookCaller
  readonly log: SampleLog
  /** False only for a listener that saves no position. */
  readonly tellsPosition: boolean
  /** The application's self-description, from its first answer to GET /position. */
  readonly description: Description
  /** The JSON text of the first result of each command, by its index. */
  readonly results = new Map<number, string>()
  /** Whether the check `restore` has passed, so that other checks can restore snapshots. */
  restoresWell = false
  /** Whether the check `digest` has passed, so that other checks can compare digests. */
  digestsWell = false
  /** Cached answer of `snapshotsAreRepeatable`. Null until its first call. */
  #snapshotsAreRepeatable: boolean | null = null
  #bytesShowState: boolean | null = null

  constructor(hooks: HookCaller, log: SampleLog, { position, ...description }: Description & Pick<State, 'position'>) {
    this.hooks = hooks
    this.log = log
    this.tellsPosition = position !== null
    this.description = description
  }

  /** Delivers the commands in batches, and returns their results. They must follow the application's position. */
  async take(commands: readonly Entry[]): Promise<readonly unknown[]> {
    const results: unknown[] = []
    for (let from = 0; from < commands.length; from += batchCommands) {
      const batch = commands.slice(from, from + batchCommands)
      const outcome = await this.deliver(batch)
      pushAll(results, this.resultsOf(outcome, batch))
    }
    return results
  }

  /** The request body that delivers these commands. */
  bodyOf(commands: readonly Entry[], options?: ApplyBodyOptions): Buffer {
    return applyBody(this.log.before(first(commands)), commands, {
      versionAt: (index) => this.log.versionAt(index),
      ...options,
    })
  }

  /** Sends the commands as one batch, and returns the outcome. A refusal is returned, not thrown. */
  async deliver(commands: readonly Entry[]): Promise<ApplyOutcome> {
    return this.hooks.judgeApply(await this.hooks.applyBody(this.bodyOf(commands), commands), commands)
  }

  /**
   * Returns the results of a batch, and remembers each command's first result. Throws Failure unless the application
   * has applied the batch.
   */
  resultsOf(outcome: ApplyOutcome, commands: readonly Entry[]): readonly unknown[] {
    if (outcome.type !== 'applied')
      throw new Failure(whyNotApplied(outcome, this.log.before(first(commands)), commands))
    const results: readonly unknown[] = outcome.results.map((text) => JSON.parse(text))
    for (const [at, { index }] of commands.entries()) {
      if (!this.results.has(index)) this.results.set(index, outcome.results[at] ?? 'null')
    }
    return results
  }

  /** Sends all commands that the application lacks, as a sidecar does. */
  async settle(): Promise<void> {
    const position = await this.position()
    if (position === null || position === this.log.lastIndex) return
    if (position > this.log.lastIndex) {
      throw new Failure(
        `The application reports position ${position}, but the last command so far is ${this.log.lastIndex}`,
      )
    }
    await this.take(this.log.after(position))
  }

  async position(): Promise<number | null> {
    return this.tellsPosition ? await this.hooks.position() : null
  }

  /** Throws Failure if the application reports another position than `expected`. `when` begins the error message. */
  async expectPosition(expected: number, when: string): Promise<void> {
    const position = await this.position()
    if (position === null || position === expected) return
    throw new Failure(
      `${when}, the application reports position ${position} instead of ${expected}: report the index of the last applied command`,
    )
  }

  /** Reads the application's position and the hash of its snapshot, so that a check can detect a change. */
  async state(): Promise<State> {
    const position = await this.position()
    return { position, digest: (await this.snapshotsAreRepeatable()) ? await this.#digest() : null }
  }

  /**
   * Reads the application's state after a check has cut a connection. Three extra requests first give the application
   * time to notice the cut.
   */
  async stateAfterCut(): Promise<State> {
    for (let asked = 0; asked < 3; asked++) await this.hooks.position({ apart: true })
    return await this.state()
  }

  /** Requests a snapshot without reading its body. Throws Skip if the application offers no snapshots. */
  async openSnapshot(): Promise<OpenedSnapshot> {
    const opened = await this.hooks.openSnapshot()
    if (opened !== null) return opened
    throw new Skip(
      'there is no snapshot hook: the log is never compacted, and an application that restarts with empty state gets every command again',
    )
  }

  async snapshot(): Promise<FetchedSnapshot> {
    const { position, read } = await this.openSnapshot()
    return { position, body: await read() }
  }

  /**
   * Makes the application restore the snapshot. Throws Skip if it has no restore hook, and Failure if the restore
   * fails.
   */
  async restore(snapshot: FetchedSnapshot): Promise<void> {
    const outcome = await this.hooks.restore(snapshot, this.log.versionAt(snapshot.position))
    if (outcome.type === 'restored') return
    if (outcome.type === 'failed') {
      throw new Failure(`The application cannot restore the snapshot at ${snapshot.position}: ${outcome.reason}`)
    }
    throw new Skip(
      'the application cannot restore snapshots: if the log no longer holds the next command, an operator must copy the state of another instance',
    )
  }

  /**
   * Sends commands again after an earlier snapshot was restored, and throws Failure if a result differs from the first
   * time. `why` begins the error message.
   */
  async retake(commands: readonly Entry[], why: string): Promise<void> {
    const other = this.differentResult(commands, await this.take(commands))
    if (other === null) return
    const { index, result, firstResult } = other
    throw new Failure(
      `${why}, command ${index} returns ${result}, but returned ${firstResult} the first time: ${remedy}`,
    )
  }

  /**
   * Finds the first command whose result differs from the application's first result for that command. Returns its
   * index and both results, or null if all results match.
   */
  differentResult(commands: readonly Entry[], results: readonly unknown[]) {
    const firstResult = (index: number): unknown => JSON.parse(this.results.get(index) ?? 'null')
    const at = commands.findIndex(({ index }, at) => !isDeepStrictEqual(results[at], firstResult(index)))
    const index = commands[at]?.index
    if (index === undefined) return null
    return { index, result: clipped(results[at]), firstResult: clipped(firstResult(index)) }
  }

  /** Whether two snapshots of the same state have the same bytes. Only then can a comparison show a change. */
  async snapshotsAreRepeatable(): Promise<boolean> {
    if (this.#snapshotsAreRepeatable === null) {
      const [first, second] = [await this.#digest(), await this.#digest()]
      this.#snapshotsAreRepeatable = first !== null && first === second
    }
    return this.#snapshotsAreRepeatable
  }

  /**
   * Whether equal states always have equal snapshot bytes. That is false for a database file, which also holds write
   * counters and free pages. To find out, the first call may make the application restore its current state.
   */
  async bytesShowState(): Promise<boolean> {
    this.#bytesShowState ??= (await this.snapshotsAreRepeatable()) && !(await this.#snapshotsHoldHistory())
    return this.#bytesShowState
  }

  /** Whether the snapshot's bytes depend on earlier writes as well as on the state, as those of a database file do. */
  async #snapshotsHoldHistory(): Promise<boolean> {
    const current = await this.snapshot()
    if (current.body.toString('latin1', 0, 16) === 'SQLite format 3\0') return true
    // A text snapshot has no counters or free pages. If a restore changes it, the application has a bug, such as
    // undeleted old rows.
    if (isUtf8(current.body) && !current.body.includes(0)) return false
    await this.restore(current)
    const once = await this.#digest()
    await this.restore(current)
    return once !== (await this.#digest())
  }

  /** Fetches a snapshot and returns its SHA-256 hash. Null if the application offers no snapshots. */
  async #digest(): Promise<string | null> {
    const snapshot = await this.hooks.snapshot()
    return snapshot === null ? null : createHash('sha256').update(snapshot.body).digest('hex')
  }
}

const remedy =
  'let the result depend only on the state and the command, take the time from its "timestamp", and do not use random numbers'

export function first(commands: readonly Entry[]): Entry {
  const [command] = commands
  if (command === undefined) throw new Error('A batch holds at least one command')
  return command
}

export function last(commands: readonly Entry[]): Entry {
  return commands.at(-1) ?? first(commands)
}

/** Formats the indexes of a batch for a message, such as `12` or `12 to 14`. */
export function range(commands: readonly Entry[]): string {
  const [from, to] = [first(commands).index, last(commands).index]
  return from === to ? String(from) : `${from} to ${to}`
}

/** Explains why the application has not applied a batch. `after` is the position that it should have had. */
function whyNotApplied(
  outcome: Exclude<ApplyOutcome, { readonly type: 'applied' }>,
  after: number,
  commands: readonly Entry[],
): string {
  switch (outcome.type) {
    case 'elsewhere':
      return (
        `The application answered commands ${range(commands)} with 409 and position ${outcome.position}, although its position must be ${after}: ` +
        `apply commands whose "after" is the position`
      )
    case 'rejected':
      return `The application rejects command ${outcome.index} (422 ${outcome.reason}), so delivery would stop there`
    default:
      return outcome.reason
  }
}

/** Says how two states differ. Null: no difference is visible. */
export function difference(before: State, after: State): string | null {
  if (before.position !== after.position) return `the position went from ${before.position} to ${after.position}`
  if (before.digest !== after.digest)
    return `the snapshot changed, although the position ${after.position === null ? 'is unknown' : `is still ${after.position}`}`
  return null
}
