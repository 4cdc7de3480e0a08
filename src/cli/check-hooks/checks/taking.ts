// Commands and batches that every application must accept, and the form of its answers.

import { maxJsonDepth } from '../../../server/json/json.ts'
import type { Entry } from '../../../server/raft/entry.ts'
import { unknownFields } from '../apply-body.ts'
import type { Check } from '../check.ts'
import { clipped, Failure } from '../finding.ts'
import type { LoggedFields } from '../log.ts'
import { withOddTexts } from '../odd-texts.ts'
import { last, type Subject } from '../subject.ts'
import { expectOneState } from './processes.ts'

const largestBatch = 1000
/**
 * Most sample commands that the checks send again with unusual strings in them. Each string of a sample costs several
 * requests, and the user may give thousands of samples.
 */
export const maxVariedSamples = 50

/**
 * Commands that no application expects. The sidecar delivers every committed command, so a client can cause these by
 * mistake.
 */
const oddities = [
  'null',
  '17',
  '"text"',
  '[]',
  '{}',
  '{"__proto__":{"op":1},"constructor":{"prototype":null}}',
  '{"op":"\\ud800"}',
  '{"\\udc00":1}',
  '{"n":1e400,"N":123456789012345678901234567890}',
  // Python's parser refuses an integer of more than 4,300 digits.
  '9'.repeat(4301),
  '{"":1}',
  '{"\\u0000":"\\u0000"}',
  `${'['.repeat(maxJsonDepth)}${']'.repeat(maxJsonDepth)}`,
]

export const taking: readonly Check[] = [
  {
    name: 'apply',
    claim: 'the application answers a batch with one result per command, or with an empty body',
    isFundamental: true,
    async run({ subject }) {
      const batch = subject.log.append(3)
      const outcome = await subject.deliver(batch)
      if (outcome.type === 'failed' && subject.hooks.lacksSecret) {
        throw new Failure(`${outcome.reason}; if the application expects a signature, give its secret with --secret`)
      }
      const results = subject.resultsOf(outcome, batch)
      await expectOneState(subject)
      return results.every((result) => result === null)
        ? 'all results are null, so a client learns only that its command was applied'
        : undefined
    },
  },
  {
    name: 'position',
    claim: 'the position is the index of the last command, even if indexes are missing before it',
    async run({ subject }) {
      await subject.expectPosition(subject.log.lastIndex, 'After the first commands')
      const [command] = subject.log.append(1)
      subject.log.leaveOut(3)
      const batch = [command as Entry, ...subject.log.append(1)]
      await subject.take(batch)
      await subject.expectPosition(last(batch).index, `After a batch that ended with ${last(batch).index}`)
      subject.log.leaveOut(2)
      const alone = subject.log.append(1)
      await subject.take(alone)
      await subject.expectPosition(last(alone).index, `After command ${last(alone).index} alone`)
      return undefined
    },
  },
  {
    name: 'attributes',
    claim: 'the application accepts commands with an idempotency key and a traceparent',
    async run({ subject }) {
      const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
      await subject.take([subject.log.appendAttributed('order-4711/"retry"', traceparent)])
      return undefined
    },
  },
  {
    name: 'unknown-fields',
    claim: 'the application accepts unknown fields, which a later sidecar may send',
    async run({ subject }) {
      const batch = subject.log.append(2)
      const extra = { batch: unknownFields, command: unknownFields }
      const body = subject.bodyOf(batch, { extra })
      subject.resultsOf(subject.hooks.judgeApply(await subject.hooks.applyBody(body, batch), batch), batch)
      return undefined
    },
  },
  {
    name: 'bytes',
    claim: 'the application accepts commands of opaque bytes',
    run: ({ subject }) =>
      takeForeign(subject, [
        { kind: 'bytes', payload: Buffer.from([0, 255, 10, 13, 34, 92, 128, 7]), what: 'opaque bytes' },
      ]),
  },
  {
    name: 'any-json',
    claim: 'the application accepts any JSON that a client may propose by mistake',
    run: ({ subject, samples }) => takeForeign(subject, oddCommands(subject, samples)),
  },
  largeBatch(1.5),
]

/**
 * Returns the check that the application accepts a batch of `sizeMiB`. APPLY_BATCH_BYTES is 1 MiB by default, but
 * Base64 and the other fields of each command make the body larger.
 */
export function largeBatch(sizeMiB: number): Check {
  return {
    name: 'large-batch',
    claim: `the application accepts the largest batch that a sidecar sends by default: 1,000 commands, ${sizeMiB} MiB`,
    async run({ subject }) {
      const batch = subject.log.append(largestBatch)
      const missing = sizeMiB * 1024 * 1024 - subject.bodyOf(batch).length - '"padding":"",'.length
      const padding = `"padding":"${'x'.repeat(Math.max(0, missing))}",`
      const body = subject.bodyOf(batch, { extra: { batch: padding, command: '' } })
      subject.resultsOf(subject.hooks.judgeApply(await subject.hooks.applyBody(body, batch), batch), batch)
      return undefined
    },
  }
}

interface Foreign extends LoggedFields {
  readonly what: string
  /** Advice to print, instead of the default advice, if the application does not accept this unexpected command. */
  readonly remedy?: string
}

const remedies = {
  hooks:
    'Return a result that reports the error, or answer 422, so that an operator can skip the command on every node',
  listener: 'Ignore a command that you cannot use, and answer 2xx',
  text: 'Check each text before it reaches your database: clean it, or accept the command without a change',
}

/**
 * Yields commands that may break an application: unexpected JSON, and then the sample commands with unusual strings.
 * Each sample is built just before it is sent, so that its placeholder gets a unique number.
 */
function* oddCommands({ log }: Subject, samples: readonly string[]): Iterable<Foreign> {
  for (const text of oddities) yield { kind: 'json', payload: Buffer.from(text), what: 'unexpected JSON' }
  for (const sample of samples.slice(0, maxVariedSamples))
    for (const { what, template } of withOddTexts(sample))
      yield { ...log.numbered(template), what, remedy: remedies.text }
}

/**
 * Sends unexpected commands one by one, and throws Failure if the application fails on a command. A rejection with 422
 * passes the check, but the function returns a remark, because real delivery would stop at that command.
 */
export async function takeForeign(subject: Subject, commands: Iterable<Foreign>): Promise<string | undefined> {
  const refused: string[] = []
  for (const { what, remedy = remedies[subject.hooks.kind], ...fields } of commands) {
    const batch = [subject.log.appendOne(fields)]
    // An application that crashes gives no answer. Catch that, so that the report still names the command.
    const outcome = await subject.deliver(batch).catch((error: unknown) => {
      if (!(error instanceof Failure)) throw error
      return { type: 'failed', reason: error.message } as const
    })
    if (outcome.type === 'rejected') {
      subject.log.withdrawLast()
      refused.push(fields.kind === 'bytes' ? 'opaque bytes' : clipped(fields.payload.toString()))
    } else if (outcome.type === 'applied') {
      subject.resultsOf(outcome, batch)
    } else {
      subject.log.withdrawLast()
      const met = outcome.type === 'elsewhere' ? `it answered 409 with position ${outcome.position}` : outcome.reason
      throw new Failure(
        `The application does not accept ${what} such as ${clipped(fields.payload.toString())}, so delivery would stop there: ${met}. ` +
          `${remedy}. If your parser refuses the whole body, see "Decode any JSON" in docs/webhooks/protocol.md`,
      )
    }
  }
  if (refused.length === 0) return undefined
  return `the application rejects ${refused.join(', ')}, so delivery stops until \`raft-sidecar skip\`: a result that reports the error avoids this`
}
