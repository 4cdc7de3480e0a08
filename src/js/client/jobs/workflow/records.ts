// Reads the records that earlier runs have left in the meta of the job, and writes those of this run.
// common/workflow.ts describes them.

import { maxStepNameLength, prefixes, type Records as RecordOf } from '../../../../common/workflow.ts'
import { failedWith, JobError, ownError, type SidecarError } from '../../error.ts'
import type { TransactionResponse } from '../../transactions.ts'
import { isFinal, runningText } from '../outcomes.ts'
import { Resends } from '../resends.ts'
import type { Owner, WorkerParts } from './owner.ts'

type Kind = keyof RecordOf

const numbered = [prefixes.success, prefixes.failure, prefixes.waitEnd, prefixes.anyEnd, prefixes.childrenEnd]

/** Another attempt would repeat the work, and most likely end the same way. */
export class SaveError extends JobError {
  constructor(what: string, reason: string) {
    super(`Cannot save ${what}: ${reason}`, { retryIn: 'never' })
  }
}

/** The work of a step has succeeded, but its result cannot be saved. */
export class ResultSaveError extends SaveError {
  constructor(what: string, reason: string) {
    super(what, `${reason}\nThe work of the step has succeeded, and a retry would repeat it.`)
  }
}

export interface RecordWrite {
  /** Names the record in messages. */
  readonly what: string
  readonly kind: Kind
  readonly name: string
  /** The JSON of the record. */
  readonly text: string
  /** Entries that the record makes obsolete. */
  readonly deleteMeta?: readonly string[]
  /** Further changes, each after a comma. */
  readonly changes?: string
}

export class RecordWriter {
  readonly #owner: Owner
  readonly #parts: WorkerParts

  constructor(owner: Owner, parts: WorkerParts) {
    this.#owner = owner
    this.#parts = parts
  }

  /** As it was at the start of this attempt. */
  get<Which extends Kind>(kind: Which, name: string): RecordOf[Which] | undefined {
    const record = this.#owner.job.meta?.[prefixes[kind] + name]
    return record === undefined ? undefined : Object(record)
  }

  /** The records of these kinds, apart from those with the stored mark `passed`. */
  *ofKinds(kinds: readonly Kind[]): Iterable<{ kind: Kind; name: string; isSure: boolean; isSleep: boolean }> {
    const { meta } = this.#owner.job
    for (const entry in meta) {
      const kind = kinds.find((one) => entry.startsWith(prefixes[one]))
      if (kind === undefined) continue
      const name = entry.slice(prefixes[kind].length)
      const { sure, until } = Object(meta[entry])
      if (this.get('passed', name) === undefined) yield { kind, name, isSure: !!sure, isSleep: until !== undefined }
    }
  }

  get highestNumber(): number {
    const { meta } = this.#owner.job
    let highest = 0
    for (const entry in meta) {
      if (numbered.some((prefix) => entry.startsWith(prefix)))
        highest = Math.max(highest, numberOf(Object(meta[entry])))
    }
    return highest
  }

  /**
   * The name of the call's records. Steps and sleeps share a prefix, and a deployment may give the name of a sleep to a
   * step. That step must not count as done.
   */
  nameFor(call: 'step' | 'sleep', name: string): string {
    const record = this.get('success', name)
    if (record === undefined || call === (record.until === undefined ? 'step' : 'sleep')) return name
    const suffix = `~${call}`
    return name.slice(0, maxStepNameLength - suffix.length).replace(/\p{Surrogate}$/u, '') + suffix
  }

  /** Throws SaveError if the sidecar will never accept the record. */
  async write({ what, kind, name, text, deleteMeta = [], changes = '' }: RecordWrite): Promise<void> {
    const { id, queue } = this.#owner.job
    const entry = prefixes[kind] + name
    // A repeat fails this condition if an earlier copy has arrived. Only the count of tries is written again.
    const isFirst = kind === 'tries' ? '' : `,${JSON.stringify({ job: id, queue, lacksMeta: entry })}`
    const head = JSON.stringify({ updateJob: id, queue, deleteMeta: deleteMeta.length > 0 ? deleteMeta : undefined })
    const update = `${head.slice(0, -1)},"meta":{${JSON.stringify(entry)}:${text}}}`
    await this.change(what, update + changes, isFirst, kind === 'success' ? ResultSaveError : SaveError)
  }

  /** Makes changes whose repeat has no effect, if the attempt still runs. Further conditions each follow a comma. */
  async change(what: string, changes: string, conditions = '', Refusal = SaveError): Promise<void> {
    const { job, signal } = this.#owner
    const { failed } = await this.#send(what, `{"if":[${runningText(job)}${conditions}],"then":[${changes}]}`, Refusal)
    if (failed?.condition !== 0) return
    // The event of the session may come later than the refusal.
    this.#owner.abort(ownError('job-passed-on', 'The job was cancelled or passed on'))
    throw signal.reason
  }

  /** Sends the transaction until the cluster has it or the attempt is over. */
  async #send(what: string, line: string, Refusal: typeof SaveError): Promise<TransactionResponse> {
    const { job, signal } = this.#owner
    const resends = new Resends(what, (error) => this.#parts.report(error, job))
    signal.throwIfAborted()
    for (;;) {
      try {
        return await this.#parts.transactions.sendForAttempt(line, { signal })
      } catch (error) {
        signal.throwIfAborted()
        if (failedWith(error, 'client-closed')) throw error
        if (isFinal(error) || failedWith(error, 'job-passed-on') || failedWith(error, 'job-finished'))
          throw new Refusal(what, (error as SidecarError).message)
        await resends.pauseAfter(error)
      }
    }
  }
}

/** The option `json` may give numbers another type. */
export function numberOf({ n }: { readonly n?: number }): number {
  return Number(n) || 0
}

export const wantedName = `a string of 1 to ${maxStepNameLength} characters, without control characters`

export function isName(name: unknown): boolean {
  if (typeof name !== 'string') return false
  return name !== '' && name.length <= maxStepNameLength && !/[\p{Cc}\p{Surrogate}]/u.test(name)
}
