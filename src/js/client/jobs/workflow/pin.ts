// Saves the version of a job before the job has any effect. A crash between the work of the first step and its save
// would otherwise let a newer release begin the job again, on another path.

import { prefixes } from '../../../../common/workflow.ts'
import type { Suspension } from '../outcomes.ts'
import type { HandlerRun } from './run.ts'

/** Each suspension repeats the list, so it must stay short in a long loop. */
const maxListedWaits = 100

export class Pin {
  /** The sleeps and the waits for messages that every later run of the same code calls, the oldest first. */
  readonly sureWaits: string[] = []
  readonly #run: HandlerRun
  #isSaved: boolean
  #saving: Promise<void> | undefined

  constructor(run: HandlerRun) {
    this.#run = run
    this.#isSaved = run.records.get('pin', '') !== undefined
  }

  /** Undefined if the pin is saved already. */
  save(): Promise<void> | undefined {
    if (this.#isSaved) return undefined
    this.#saving ??= this.#write()
    return this.#saving
  }

  /** A suspension carries the pin, so that it costs no write of its own. */
  addTo(suspension: Suspension): Suspension {
    const pin = { version: this.#run.owner.version, waits: this.sureWaits.slice(-maxListedWaits) }
    return { ...suspension, fields: { ...suspension.fields, meta: { [prefixes.pin]: pin } } }
  }

  async #write(): Promise<void> {
    const { owner, records } = this.#run
    await records.write({ what: 'the version', kind: 'pin', name: '', text: `{"version":${owner.version}}` })
    owner.signal.throwIfAborted()
    this.#isSaved = true
  }
}
