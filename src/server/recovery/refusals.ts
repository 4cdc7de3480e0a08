// The refusals of a restore that a caller can act on. Like every other refusal, they have the exit code 65.

import { exitCodes, FatalError } from '../base/errors.ts'
import { describeHistory, type HistoryName } from './backups/histories.ts'

/** The files of a directory do not reach the point. The log of a node may still reach it. */
export class BeyondFiles extends FatalError {
  /** For each history, the newest backup from which such a log could continue to the point. */
  readonly backups: readonly string[]

  constructor(message: string, backups: readonly string[]) {
    super(exitCodes.dataError, message)
    this.backups = backups
  }
}

/**
 * A cluster may have written after a later one began. A drill looks like a restore whose old machines were only cut
 * off, so only the operator knows which cluster counts.
 */
export class AmbiguousHistory extends FatalError {
  readonly histories: readonly HistoryName[]

  /** `late` is the file or the data directory of the earlier cluster that shows those writes. */
  constructor(directory: string, late: string, histories: readonly HistoryName[]) {
    const why = `a cluster may have written after a later one began, as in a drill or behind a broken network (see ${late})`
    const list = histories.map((name) => `\n- ${describeHistory(name)}`).join('')
    const advice = `Add the --until of the cluster that your clients have used:${list}`
    super(exitCodes.dataError, `Cannot restore ${directory}: ${why}. Nothing was changed. ${advice}`)
    this.histories = histories
  }
}
