// Presents a listener as hooks without results and snapshots, so that the same checks can call it. No sentence shows
// the path or the query of its URL.

import { shownListenerUrl } from '../../server/config/urls.ts'
import type { ApplyOutcome } from '../../server/delivery/hooks.ts'
import { type HookAnswer, judgeListenerAnswer, type NamedPosition } from '../../server/delivery/http/answers.ts'
import type { Entry } from '../../server/raft/entry.ts'
import { applyBody } from './apply-body.ts'
import { Failure } from './finding.ts'
import { HookCaller, type HookCallerOptions, type HookTarget } from './hooks.ts'
import type { SampleLog } from './log.ts'

export class ListenerRoute extends HookCaller {
  override readonly kind = 'listener'
  readonly #url: URL
  readonly #log: SampleLog

  constructor(options: HookCallerOptions, log: SampleLog) {
    super(options, new URL(options.url))
    this.#url = new URL(options.url)
    this.#log = log
  }

  override judgeApply(answer: HookAnswer, commands: readonly Entry[]): ApplyOutcome | NamedPosition {
    const outcome = judgeListenerAnswer(answer, Date.now())
    if (outcome.type === 'acknowledged') return { type: 'applied', results: commands.map(() => 'null') }
    return outcome
  }

  override async position({ apart = false } = {}): Promise<number> {
    return (await this.conflict({ apart })).position
  }

  /** A listener tells its position only in a 409, so this sends a command after a gap. */
  async conflict({ apart = false } = {}): Promise<NamedPosition> {
    const command = this.#log.afterGap()
    const body = applyBody(command.index - 1, [command])
    const answer = await this.applyAs(this.signed(this.applyId([command]), body), body, { apart })
    const outcome = this.judgeApply(answer, [command])
    if (outcome.type === 'elsewhere') return outcome
    const met = outcome.type === 'applied' ? 'The application accepted it' : outcome.reason
    throw new Failure(`A batch with "after": ${command.index - 1} must get a 409 with the position. ${met}`)
  }

  override async openSnapshot(): Promise<null> {
    return null
  }

  protected override target(): HookTarget {
    return { url: this.#url, shownUrl: shownListenerUrl(this.#url.href) }
  }
}
