// What a program or a server tells `work` beside its outcome: its progress, and that its job should snooze.

import type { JobContext } from '../../js/client/client.ts'
import { messageOf } from '../../server/base/errors.ts'
import { parseSnoozeMs, parseValue } from '../input.ts'
import { oneLine } from '../terminal.ts'

const maxLineLength = 64 * 1024

/** The outcome of an attempt whose job waits, and runs again without having spent the attempt. */
export class Snooze {
  readonly forMs: number

  constructor(forMs: number) {
    this.forMs = forMs
  }
}

/** The reports of one attempt. */
export class Reports {
  snooze: Snooze | null = null
  /** The first report that is not valid. It fails the attempt, because a mistyped snooze must not finish the job. */
  mistake: string | null = null
  readonly #progress: JobContext['progress']
  #partialLine = ''

  constructor(progress: JobContext['progress']) {
    this.#progress = progress
  }

  /** Takes the next part of what a program writes to its file descriptor 3. */
  read(text: string): void {
    const lines = (this.#partialLine + text).split('\n')
    this.#partialLine = (lines.pop() as string).slice(0, maxLineLength + 1)
    for (const line of lines) {
      const [, word = '', rest = ''] = /^(\S*)\s*(.*)$/s.exec(line.trim()) ?? []
      if (line.length > maxLineLength)
        this.mistake ??= `A line on file descriptor 3 has more than ${maxLineLength} characters`
      else if (word === 'progress' && rest !== '') this.setProgress(rest)
      else if (word === 'snooze') this.setSnooze(rest)
      else if (word !== '')
        this.mistake ??= `Cannot read "${oneLine(line, 80)}" on file descriptor 3: write "progress VALUE" or "snooze DURATION"`
    }
  }

  /** The client limits the writes, saves the last value before the outcome, and reports its own errors. */
  setProgress(text: string): void {
    void this.#progress(parseValue(text))
  }

  setSnooze(text: string): void {
    try {
      this.snooze = new Snooze(parseSnoozeMs(text))
    } catch (error) {
      this.mistake ??= `Cannot snooze for "${oneLine(text, 80)}". ${messageOf(error)}`
    }
  }
}
