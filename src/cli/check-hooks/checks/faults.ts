// Connections that are slow or break in the middle of a batch. The application must apply the whole batch after its
// last byte, or nothing.

import type { Check } from '../check.ts'
import { Failure } from '../finding.ts'
import { expectOnce, snapshotBefore } from '../once.ts'
import { difference, first, last, range, type Subject } from '../subject.ts'

export const faults: readonly Check[] = [
  {
    name: 'slow-body',
    claim:
      'the application answers on a second connection while a batch arrives slowly, and applies nothing before the end',
    async run({ subject }) {
      const batch = subject.log.append(2)
      const before = await subject.position()
      const body = subject.bodyOf(batch)
      const exchange = subject.hooks.beginApply(body, batch)
      try {
        await exchange.write(body.subarray(0, body.length / 2))
        const meanwhile = await positionBeside(subject)
        if (meanwhile !== before) {
          throw new Failure(
            `The position went from ${before} to ${meanwhile} when only half of the batch ${range(batch)} had arrived: apply a batch after the whole request has arrived`,
          )
        }
        await exchange.write(body.subarray(body.length / 2))
        subject.resultsOf(await subject.hooks.endApply(exchange, batch), batch)
      } finally {
        await exchange.cut()
      }
      return undefined
    },
  },
  {
    name: 'cut-request',
    claim: 'the application applies nothing of a batch whose connection breaks, and accepts the next attempt',
    async run({ subject }) {
      const batch = subject.log.append(2)
      const before = await subject.state()
      const body = subject.bodyOf(batch)
      const exchange = subject.hooks.beginApply(body, batch)
      await exchange.write(body.subarray(0, body.length - 40))
      await exchange.cut()
      const changed = difference(before, await subject.stateAfterCut())
      if (changed !== null) {
        throw new Failure(
          `The last 40 bytes of the batch ${range(batch)} never arrived, but ${changed}: apply a batch after the whole request has arrived`,
        )
      }
      await subject.take(batch)
      return undefined
    },
  },
  {
    name: 'lost-answer',
    claim: 'a batch that is sent again because its answer was lost takes effect once',
    async run({ subject }) {
      const earlier = await snapshotBefore(subject)
      const batch = subject.log.append(2)
      const body = subject.bodyOf(batch)
      const exchange = subject.hooks.beginApply(body, batch)
      await exchange.write(body)
      await exchange.cut()
      const remedy =
        'compare a batch with the current position when you apply it, because a sidecar repeats it after a time-out'
      const outcome = await subject.deliver(batch)
      if (outcome.type === 'elsewhere') {
        const later = subject.log.after(outcome.position)
        if (outcome.position < subject.log.before(first(batch))) {
          throw new Failure(
            `The batch ${range(batch)} was sent again because its answer was lost, and the application reported position ${outcome.position}: ${remedy}`,
          )
        }
        if (later.length > 0) await subject.take(later)
      } else if (outcome.type !== 'applied') {
        throw new Failure(
          `The batch ${range(batch)} was sent again because its answer was lost: ${outcome.type === 'rejected' ? 'the application rejects it' : outcome.reason}`,
        )
      }
      await subject.expectPosition(last(batch).index, `After the batch ${range(batch)} was sent twice`)
      await expectOnce(subject, earlier, `The batch ${range(batch)} was sent again because its answer was lost`)
      return undefined
    },
  },
]

async function positionBeside(subject: Subject): Promise<number> {
  try {
    return await subject.hooks.position({ apart: true })
  } catch (error) {
    if (!(error instanceof Failure)) throw error
    throw new Failure(
      `The application did not answer a second request while the first one was still arriving: ${error.message}. A sidecar uses several connections: serve them at the same time`,
      { cause: error },
    )
  }
}
