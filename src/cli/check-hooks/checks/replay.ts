// Batches that are repeated, that leave commands out, or that are malformed. Every command must take effect once, in
// order.

import type { Entry } from '../../../server/raft/entry.ts'
import { applyBody } from '../apply-body.ts'
import type { Check } from '../check.ts'
import { clipped, Failure } from '../finding.ts'
import { expectOnce, snapshotBefore } from '../once.ts'
import { difference, first, last, range, type State, type Subject } from '../subject.ts'

export const replay: readonly Check[] = [
  {
    name: 'repeat',
    claim: 'a batch that is sent twice takes effect once',
    async run({ subject }) {
      const batch = subject.log.append(3)
      await subject.take(batch)
      const before = await subject.state()
      await expectUntouched(subject, before, batch, `The batch ${range(batch)} was sent again`)
      return undefined
    },
  },
  {
    name: 'rewind',
    claim:
      'commands before the position take no effect again, and the application accepts new commands in the same batch or asks for them',
    async run({ subject }) {
      const [past, middle] = [subject.log.append(2), subject.log.append(2)]
      await subject.take([...past, ...middle])
      const before = await subject.state()
      await expectUntouched(subject, before, past, `Commands ${range(past)} were sent again`)
      await overlap(subject, before, middle)
      return undefined
    },
  },
  {
    name: 'gap',
    claim:
      'the application answers 409 with its position to a batch that leaves commands out, and applies nothing of it',
    async run({ subject }) {
      const missing = subject.log.append(2)
      const batch = subject.log.append(2)
      const here = subject.log.before(first(missing))
      const before = await subject.state()
      const outcome = await subject.deliver(batch)
      const what = `Commands ${range(batch)} with "after": ${last(missing).index} were sent to an application at position ${here}`
      const remedy = `answer 409 {"position":${here}} when "after" is more than the position, and apply nothing`
      if (outcome.type === 'applied') {
        throw new Failure(`${what}: it applied them, and will never get ${range(missing)}. Instead, ${remedy}`)
      }
      if (outcome.type !== 'elsewhere') throw new Failure(`${what}: ${told(outcome)}. Instead, ${remedy}`)
      if (outcome.position !== here) {
        throw new Failure(`${what}: it answered 409 with position ${outcome.position}. Instead, ${remedy}`)
      }
      expectSame(before, await subject.state(), `${what}: it answered 409, but`)
      await subject.take([...missing, ...batch])
      return undefined
    },
  },
  {
    name: 'malformed',
    claim: 'the application refuses a malformed batch and applies nothing of it',
    async run({ subject }) {
      const batch = subject.log.append(2)
      const before = await subject.state()
      const after = subject.log.before(first(batch))
      for (const [what, body] of malformedBodies(after, batch)) {
        const answer = await subject.hooks.applyBody(Buffer.from(body), batch)
        if (answer.status < 400) {
          throw new Failure(
            `The application answered ${answer.status} to ${what}, ${clipped(body)}: answer 400 and apply nothing`,
          )
        }
        expectSame(before, await subject.state(), `The application answered ${answer.status} to ${what}, but`)
      }
      await subject.take(batch)
      return undefined
    },
  },
]

/**
 * Sends commands that the application has already applied. It must answer 409 with its position, or a success, and
 * change nothing.
 */
async function expectUntouched(subject: Subject, before: State, batch: readonly Entry[], what: string): Promise<void> {
  const outcome = await subject.deliver(batch)
  const here = subject.log.lastIndex
  const remedy = `answer 409 {"position":${here}}, or 200 without applying them again`
  if (outcome.type !== 'applied' && outcome.type !== 'elsewhere') {
    throw new Failure(`${what}: ${told(outcome)}. Instead, ${remedy}`)
  }
  if (outcome.type === 'elsewhere' && outcome.position !== here) {
    throw new Failure(
      `${what}: the application answered 409 with position ${outcome.position}, but its position was ${here}`,
    )
  }
  expectSame(
    before,
    await subject.state(),
    `${what}: the application answered ${outcome.type === 'applied' ? 'success' : '409'}, but`,
    remedy,
  )
}

/** Sends one batch with `held`, which the application has already applied, and new commands after it. */
async function overlap(subject: Subject, before: State, held: readonly Entry[]): Promise<void> {
  const earlier = await snapshotBefore(subject)
  const fresh = subject.log.append(2)
  const what = `Commands ${range([...held, ...fresh])} were sent to an application at position ${last(held).index}`
  const outcome = await subject.deliver([...held, ...fresh])
  if (outcome.type === 'elsewhere') {
    expectSame(before, await subject.state(), `${what}: it answered 409, but`)
    await subject.take(fresh)
  } else if (outcome.type === 'applied') {
    await subject.expectPosition(last(fresh).index, `${what}: it applied them. Then`)
    await expectOnce(subject, earlier, what)
  } else {
    throw new Failure(
      `${what}: ${told(outcome)}. Instead, answer 409 {"position":${last(held).index}}, or apply only the new commands`,
    )
  }
}

function expectSame(before: State, after: State, what: string, remedy = 'apply the whole batch or nothing'): void {
  const changed = difference(before, after)
  if (changed !== null) throw new Failure(`${what} ${changed}: ${remedy}`)
}

function told(outcome: { readonly type: string; readonly reason?: string }): string {
  return outcome.reason ?? `it answered with ${outcome.type}`
}

function malformedBodies(after: number, batch: readonly Entry[]): readonly (readonly [what: string, body: string])[] {
  const whole = applyBody(after, batch).toString()
  const wholeFirst = applyBody(after, batch.slice(0, 1)).toString()
  return [
    ['a body that is empty', ''],
    ['a batch that is cut off', whole.slice(0, -20)],
    ['a body that is not JSON', whole.replace(',"after"', '"after"')],
    ['a body that is not an object', '[]'],
    ['a batch without commands', `{"after":${after}}`],
    ['a batch whose commands are not a list', whole.replace(/"commands":.*\}/, '"commands":{"length":1}}')],
    ['a batch without "after"', whole.replace(`"after":${after},`, '')],
    ['a batch whose second command has no index', `${wholeFirst.slice(0, -2)},{"term":7,"command":null}]}`],
    [
      'a batch whose second command has a string as its index',
      `${wholeFirst.slice(0, -2)},{"index":"${last(batch).index}","term":7,"command":null}]}`,
    ],
  ]
}
