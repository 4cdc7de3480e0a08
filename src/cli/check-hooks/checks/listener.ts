// The checks of a listener. One that saves its position must apply each command once. Any other must only keep
// answering 2xx, because nothing shows what it does with a command.

import type { Entry } from '../../../server/raft/entry.ts'
import type { Check } from '../check.ts'
import { Failure, Skip } from '../finding.ts'
import type { ListenerRoute } from '../listener-route.ts'
import { last, range, type Subject } from '../subject.ts'
import { largeInteger } from './large-integer.ts'
import { deliverTwice, overlap } from './overlap.ts'
import { probe } from './probe.ts'
import { replay } from './replay.ts'
import { signatures } from './signatures.ts'
import { largeBatch, taking } from './taking.ts'

/** It is odd, so that any rounding changes it. */
const indexOf16Digits = 4_503_599_627_370_497

export function listenerChecks(route: ListenerRoute, { tellsPosition }: Subject): readonly Check[] {
  const ofHooks = (...names: readonly string[]) =>
    [...taking, ...replay, ...signatures].filter(({ name }) => names.includes(name))
  return [
    ...(tellsPosition
      ? [...ofHooks('position', 'repeat', 'rewind', 'gap'), overlap, positionTimestamp(route)]
      : withoutPosition),
    ...ofHooks('attributes', 'unknown-fields', 'bytes', 'any-json', 'signature', 'signature-rotation'),
    largeBatch(2),
    missed,
    largeInteger,
    // These come last, because a listener may accept nothing after them.
    probe,
    largeIndex,
  ]
}

const withoutPosition: readonly Check[] = [
  {
    name: 'position',
    claim: 'the application saves its position',
    async run() {
      throw new Skip(
        'the application accepts a batch after a gap, so it can miss commands. If it updates a database, see "Never miss a command" in docs/webhooks/listeners.md',
      )
    },
  },
  {
    name: 'repeat',
    claim: 'the application accepts commands that are sent again, also together with new ones',
    async run({ subject }) {
      const batch = subject.log.append(3)
      await subject.take(batch)
      await sendAgain(subject, batch)
      await sendAgain(subject, [...batch.slice(1), ...subject.log.append(2)])
      return 'the check cannot see whether they take effect twice'
    },
  },
  {
    name: 'overlap',
    claim: 'delivery continues after a batch has arrived twice at the same time',
    async run({ subject }) {
      const batch = subject.log.append(25)
      // A request may fail because the other one holds a lock. A node then retries.
      await deliverTwice(subject, batch)
      await sendAgain(subject, batch)
      return undefined
    },
  },
]

async function sendAgain(subject: Subject, batch: readonly Entry[]): Promise<void> {
  const outcome = await subject.deliver(batch)
  if (outcome.type === 'elsewhere') await subject.take(subject.log.after(outcome.position))
  else if (outcome.type !== 'applied')
    throw new Failure(
      `The batch ${range(batch)} repeated commands, as it can after a timeout: ${outcome.reason}. Recognise a repeat by its "index", and answer 2xx`,
    )
}

function positionTimestamp(route: ListenerRoute): Check {
  return {
    name: 'position-timestamp',
    claim: 'a 409 has the "timestamp" of the last command as "positionTimestamp"',
    async run({ subject }) {
      const batch = subject.log.append(2)
      await subject.take(batch)
      const { timestampMs: toldMs } = await route.conflict()
      const remedy = 'save the "timestamp" of the last command as text beside the position, and return it unchanged'
      if (toldMs === undefined)
        throw new Skip(
          `the 409 has no "positionTimestamp", which shows a node a database of another history: ${remedy}`,
        )
      const { timestampMs } = last(batch)
      if (toldMs === timestampMs) return undefined
      const [told, expected] = [toldMs, timestampMs].map((ms) => new Date(ms).toISOString())
      throw new Failure(`The 409 has the "positionTimestamp" ${told} instead of ${expected}: ${remedy}`)
    },
  }
}

const missed: Check = {
  name: 'missed',
  claim: 'the application accepts a batch with "missed": true, or answers 409 with its position',
  async run({ subject }) {
    const { hooks, log } = subject
    const position = log.lastIndex
    const batch = log.append(4).slice(2)
    const body = subject.bodyOf(batch, { extra: { batch: '"missed":true,', command: '' } })
    const outcome = hooks.judgeApply(await hooks.applyBody(body, batch), batch)
    if (outcome.type === 'applied')
      return subject.tellsPosition ? 'it accepts the batch, so it must rebuild its data after a gap' : undefined
    if (outcome.type === 'elsewhere' && outcome.position === position) return undefined
    const met = outcome.type === 'elsewhere' ? `it answered 409 with position ${outcome.position}` : outcome.reason
    throw new Failure(
      `A batch had "missed": true, as on a new machine: ${met}. Answer 2xx, or 409 {"position":${position}}`,
    )
  },
}

const largeIndex: Check = {
  name: 'large-index',
  claim: 'the application accepts indexes of 16 digits',
  async run({ subject }) {
    const { log } = subject
    log.continueAt(indexOf16Digits)
    try {
      await subject.take(log.append(1))
      await subject.take(log.append(2))
      await subject.expectPosition(log.lastIndex, 'Afterwards')
    } catch (error) {
      if (!(error instanceof Failure)) throw error
      throw new Failure(
        `An index had 16 digits: ${error.message}. Use 64-bit integers for "index", "after" and the position`,
        { cause: error },
      )
    }
    return undefined
  },
}
