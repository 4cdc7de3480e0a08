// Presents a listener as hooks without results and snapshots, so that the same checks can call it. No sentence shows
// the path or the query of its URL.

import { unescape as decoded } from 'node:querystring'
import { shownListenerUrl } from '../../config/urls.ts'
import { type HookAnswer, judgeListenerAnswer } from '../../delivery/answers.ts'
import type { ApplyOutcome } from '../../delivery/hooks.ts'
import type { Entry } from '../../raft/entry.ts'
import { applyBody } from './apply-body.ts'
import { Failure } from './finding.ts'
import { Hooks, type HooksOptions, type Target } from './hooks.ts'
import type { Log } from './log.ts'

const word = /[\p{L}\p{N}]+/gu

export class ListenerRoute extends Hooks {
  override readonly kind = 'listener'
  readonly #url: URL
  readonly #log: Log
  /** An error page may quote the path with any escapes, so each of its words is hidden. */
  readonly #hiddenWords: ReadonlySet<string>

  constructor(options: HooksOptions, log: Log) {
    super(options)
    this.#url = new URL(options.url)
    this.#log = log
    const path = `${this.#url.pathname}${this.#url.search}`
    this.#hiddenWords = new Set(`${path} ${decoded(path)} ${encodeURIComponent(path)}`.match(word))
  }

  override judgeApply(answer: HookAnswer, commands: readonly Entry[]): ApplyOutcome {
    const outcome = judgeListenerAnswer(answer, Date.now())
    if (outcome.type === 'acknowledged') return { type: 'applied', results: commands.map(() => 'null') }
    if (outcome.type === 'elsewhere') return outcome
    const body = answer.body?.replace(word, (found) => (this.#hiddenWords.has(found) ? '***' : found)) ?? null
    const hidden = judgeListenerAnswer({ ...answer, body }, Date.now())
    return hidden.type === 'failed' ? hidden : outcome
  }

  override async position(): Promise<number> {
    return (await this.conflict()).position
  }

  /** A listener tells its position only in a 409, so this sends a command after a gap. */
  async conflict(): Promise<{ readonly position: number; readonly body: string }> {
    const command = this.#log.afterGap()
    const answer = await this.applyBody(applyBody(command.index - 1, [command]), [command])
    const outcome = this.judgeApply(answer, [command])
    if (outcome.type === 'elsewhere') return { position: outcome.position, body: answer.body ?? '' }
    const met = outcome.type === 'applied' ? 'The application accepted it' : outcome.reason
    throw new Failure(`A batch with "after": ${command.index - 1} must get a 409 with the position. ${met}`)
  }

  override async openSnapshot(): Promise<null> {
    return null
  }

  protected override target(): Target {
    return { url: this.#url, shownUrl: shownListenerUrl(this.#url.href) }
  }
}
