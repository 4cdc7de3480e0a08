// Sends a command and all later ones to the listener of this node again.

import type { RedeliveryResponse, ShownStatus } from '../../node/answers.ts'
import { call, pathOf } from '../../node/call.ts'
import type { Question } from '../../parts/action.tsx'
import { withPlainAnswer } from '../../parts/json.tsx'
import { type RecentPage, recentPath } from './recent.ts'

/** A command after the listener's position is on its way already, also during a redelivery. */
export function mayRedeliver({ listener, firstIndex }: ShownStatus, index: number): boolean {
  return listener !== undefined && index >= firstIndex && index <= listener.position
}

/** `after` is the index of the previous command, if the caller knows it. */
export function askToRedeliver({ id }: ShownStatus, index: number, after?: number): Question {
  return {
    title: `Send command ${index} and all later ones again?`,
    agree: 'Redeliver',
    isDangerous: true,
    body: (
      <>
        <p>Only the listener of {id} gets them, and its new commands wait until then. Skipped commands stay skipped.</p>
        <p>A listener that does not recognize repeats applies these commands twice, with all their effects.</p>
      </>
    ),
    async run() {
      const path = pathOf(['deliveries', 'redeliver'], { after: String(after ?? (await commandBefore(index))) })
      const { outcome, position, reason } = await call<RedeliveryResponse>('POST', path)
      return {
        taken: 'The listener has taken the first request of the redelivery.',
        // This is not an error. The question would stay open, and a second press would send the commands once more.
        failing: `The redelivery has begun, and the node keeps trying. ${withPlainAnswer(reason ?? '')}`,
        overruled: `The listener has answered that it is at position ${position}, so delivery continues from there.`,
        'nothing-to-deliver': 'There is no command to send again.',
      }[outcome]
    },
  }
}

/** Resolves with the index of the previous command, or 0. Every request to a listener names it. */
async function commandBefore(index: number): Promise<number> {
  for (let before = index; ;) {
    const page = await call<RecentPage>('GET', recentPath({ before: String(before), limit: '1' }))
    const previous = page.commands[0]?.index ?? (page.earlier === null ? page.commandBeforeLog : null)
    if (previous !== null && previous < index) return previous
    if (page.earlier === null)
      throw new Error(
        `Cannot redeliver command ${index}: the log of this node no longer reaches back to the command before it. Choose a later command.`,
      )
    before = page.earlier
  }
}
