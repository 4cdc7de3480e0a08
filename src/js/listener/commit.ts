// The rule for positions. The application reaches the commands only through `take`, by passing its saved position. A
// batch is acknowledged only when the saved position has reached the batch's end.

import type { ListenerCommand } from './batch.ts'
import type { ListenerAnswer } from './http.ts'

/** What the database has saved, in the types that drivers return. At first, that is 0 and null. */
export interface SavedPosition {
  readonly position: number | bigint | string
  readonly timestamp: string | Date | null
}

export interface ListenerBatch<Command = unknown> {
  /** The position that was passed to `take`. */
  readonly after: number
  /** At least one command. */
  readonly commands: readonly ListenerCommand<Command>[]
  /** The index of the last command. Save it together with the changes. */
  readonly position: number
  /** The timestamp of the last command. Save it beside the position. */
  readonly timestamp: string
}

/** Returns the commands that follow the saved position. If none do, it throws, which rolls the transaction back. */
export type TakeBatch<Command = unknown> = (saved: SavedPosition) => ListenerBatch<Command>

const unsaved =
  '`commit` has not saved the position. Save the one that `take` returns, and check your data: each retry applies the batch again'

type Commit = (take: TakeBatch) => unknown

interface Attempt {
  /** The last position that `take` has got, as the body of a 409. */
  readonly saved: { readonly position: number; readonly positionTimestamp: SavedPosition['timestamp'] }
  readonly failure: { readonly error: unknown } | null
}

export async function commitBatch(
  commit: Commit,
  after: number,
  commands: readonly ListenerCommand[],
): Promise<ListenerAnswer> {
  const last = commands.at(-1)
  const batch = last ? { after, commands, position: last.index, timestamp: last.timestamp } : null
  const { saved: before, failure } = await attempt(commit, batch)
  if (batch === null || before.position !== after) return { status: 409, body: before }

  // Only a second read tells a forgotten position from a conditional update that has lost against another request.
  const { saved } = await attempt(commit, null).catch((error: unknown) => Promise.reject(failure?.error ?? error))
  if (saved.position === after) throw failure?.error ?? new Error(unsaved)
  return failure === null && saved.position >= batch.position ? { status: 204 } : { status: 409, body: saved }
}

/** Calls `commit` once. Without a batch, that only reads the position. Throws if `commit` passes no position. */
async function attempt(commit: Commit, batch: ListenerBatch | null): Promise<Attempt> {
  let saved: Attempt['saved'] | undefined
  let failure: Attempt['failure'] = null
  try {
    await commit((given: SavedPosition) => {
      saved = readSaved(given)
      if (saved.position === batch?.after) return batch
      throw new Error('No commands follow the saved position. Let this error roll the transaction back')
    })
  } catch (error) {
    failure = { error }
  }
  if (saved === undefined)
    throw failure?.error ?? new Error('`commit` has ended without calling `take`. Return or await the transaction')
  return { saved, failure }
}

function readSaved(given: SavedPosition | undefined): Attempt['saved'] {
  // `Number` alone would take null and an empty string for 0, and so apply every command again.
  const position = /^\d+$/.test(String(given?.position)) ? Number(given?.position) : Number.NaN
  if (!Number.isSafeInteger(position) || given?.timestamp === undefined)
    throw new TypeError('Call `take({ position, timestamp })` with what the database has saved, or 0 and null at first')
  return { position, positionTimestamp: given.timestamp }
}
