// After a timeout, a node repeats commands that the application may still be applying. Only one of the two requests may
// take effect.

import { isDeepStrictEqual } from 'node:util'
import type { ApplyOutcome } from '../../../server/delivery/hooks.ts'
import type { Entry } from '../../../server/raft/entry.ts'
import type { Check } from '../check.ts'
import { Failure } from '../finding.ts'
import { expectOnce, snapshotBefore } from '../once.ts'
import { range, type Subject } from '../subject.ts'

/** A race does not show in every attempt. */
const attempts = 20
const batchCommands = 25

export const overlap: Check = {
  name: 'overlap',
  claim: 'a batch that arrives twice at the same time takes effect once',
  async run({ subject }) {
    const earlier = await snapshotBefore(subject)
    for (let attempt = 0; attempt < attempts; attempt++) {
      const batch = subject.log.append(batchCommands)
      const outcomes = await deliverTwice(subject, batch)
      // A request may fail because the other one holds a lock. A node then retries.
      await subject.settle()
      // Some applications answer 200 to a repeat, so a success alone does not show that the batch was applied.
      const toRepeat = await subject.deliver(batch)
      if (outcomes.every((outcome) => outcome.type === 'applied' && !isDeepStrictEqual(outcome, toRepeat))) {
        throw new Failure(
          `The batch ${range(batch)} arrived twice at the same time, as it can after a timeout, and the application accepted both as new: take the write lock first, and then compare "after" with the position`,
        )
      }
    }
    await expectOnce(subject, earlier, 'Batches arrived twice at the same time')
    return undefined
  },
}

/** Holds back the last byte until both connections are open, so that both requests end together. */
export async function deliverTwice(subject: Subject, batch: readonly Entry[]): Promise<readonly ApplyOutcome[]> {
  const { hooks } = subject
  const body = subject.bodyOf(batch)
  const exchanges = [hooks.beginApply(body, batch), hooks.beginApply(body, batch)]
  try {
    for (const part of [body.subarray(0, -1), body.subarray(-1)])
      await Promise.all(exchanges.map((exchange) => exchange.write(part)))
    return await Promise.all(exchanges.map((exchange) => hooks.endApply(exchange, batch)))
  } finally {
    await Promise.all(exchanges.map((exchange) => exchange.cut()))
  }
}
