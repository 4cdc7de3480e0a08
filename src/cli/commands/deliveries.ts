// `deliveries` shows what this node has sent to its application, and the answers. `redeliver` sends commands again.

import { type Client, CompactedError, type Delivery, type LoggedCommand, SidecarError } from '../../js/client/client.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'
import { oneLine } from '../terminal.ts'
import { commandJson, commandsBetween, commandText, jsonWith } from './command-log.ts'
import type { TimeoutOption } from './commands.ts'

interface DeliveriesOptions {
  readonly failed?: boolean
  readonly limit: number
}

/** Limits for the text of one delivery. */
const shownCommands = 3
const shownLength = 100

/** An error that says no more than the line with the answer. */
const onlyTheAnswer = /^The application answered \d+( "([^"\\]|\\.)*")?$/

const outcomes: Readonly<Record<Delivery['outcome'], string>> = {
  taken: 'taken',
  elsewhere: 'at another position',
  rejected: 'rejected',
  failed: 'failed',
}

/** The newest delivery comes last, so that it stays on the screen. */
export async function* listDeliveries(
  client: Client,
  index: number | undefined,
  { failed = false, limit }: DeliveriesOptions,
): AsyncGenerator<Printed> {
  const { receiver, deliveries } = await client.deliveries()
  if (!Array.isArray(deliveries)) throw usageError('The answer is not from a node. Give its API_LISTEN as --api')
  const matching = deliveries
    .filter(({ outcome }) => !failed || outcome !== 'taken')
    .filter(({ firstIndex, lastIndex }) => index === undefined || (firstIndex <= index && index <= lastIndex))
  if (receiver === 'none')
    yield { text: 'This node has no application: set APP_WEBHOOK_URL for a listener, or APP_URL for hooks' }
  else if (deliveries.length === 0) yield { text: 'No delivery has ended since this node started' }
  else if (matching.length === 0)
    yield { text: `No delivery matches, of the ${deliveries.length} that this node remembers` }
  else if (matching.length > limit)
    yield { text: `The last ${limit} of ${matching.length} deliveries. --limit shows more` }
  for (const delivery of matching.slice(0, limit).reverse()) {
    const sent = await sentIn(client, delivery)
    yield {
      json: jsonWith(delivery, 'sent', sent === null ? 'null' : `[${sent.map(commandJson).join()}]`),
      text: describe(delivery, sentLines(sent, index)),
    }
  }
}

/** Null when the log no longer holds the commands. */
async function sentIn(client: Client, { firstIndex, lastIndex, commands }: Delivery): Promise<LoggedCommand[] | null> {
  const logged: LoggedCommand[] = []
  try {
    for await (const command of commandsBetween(client, firstIndex - 1, lastIndex)) logged.push(command)
  } catch (error) {
    if (error instanceof CompactedError) return null
    throw error
  }
  // A skipped command was part of the request only if it was skipped later.
  const unskipped = logged.filter(({ skipped }) => !skipped)
  return unskipped.length === commands ? unskipped : logged
}

/** With `only`, it shows that command in full, and no other. */
function sentLines(sent: readonly LoggedCommand[] | null, only: number | undefined): string[] {
  if (sent === null) return ['(no longer in the log)']
  const isShort = only === undefined
  const shown = isShort ? sent.slice(0, shownCommands) : sent.filter(({ index }) => index === only)
  const lines = shown.map((each) => `${each.index}  ${oneLine(commandText(each), isShort ? shownLength : undefined)}`)
  return shown.length === sent.length ? lines : [...lines, `${sent.length - shown.length} more, which --json shows`]
}

function describe(delivery: Delivery, sent: readonly string[]): string {
  const { at, since, attempts, after, firstIndex, lastIndex, commands, missed, status, answer, error } = delivery
  const what = commands === 1 ? `command ${firstIndex}` : `${commands} commands, ${firstIndex} to ${lastIndex}`
  const repeats = attempts === 1 ? '' : `, ${attempts} attempts since ${since}`
  const took = `${status ?? 'none'} after ${Math.round(delivery.durationMs)} ms`
  return [
    `${at}  ${what} (after ${after}${missed ? ', with `missed`' : ''}): ${outcomes[delivery.outcome]}${repeats}`,
    ...sent.map((line) => `  sent    ${line}`),
    `  answer  ${took}${answer ? `: ${oneLine(answer)}` : ''}`,
    ...(error === null || onlyTheAnswer.test(error) ? [] : [`  error   ${oneLine(error)}`]),
  ].join('\n')
}

export async function redeliver(client: Client, options: TimeoutOption & { readonly after: number }): Promise<Printed> {
  const json = await client.redeliver(options.after, { timeoutMs: options.timeout }).catch((error: unknown) => {
    if (!(error instanceof SidecarError) || error.outcome !== 'unknown') throw error
    const message = `${error.message.replace(/\.$/, '')}. The redelivery may have begun: check with \`raft-sidecar deliveries\``
    throw new CliFailure(cliExitCodes.unknownOutcome, error.code, message)
  })
  const { after, outcome, position, reason } = json
  const begun = `This node delivers the commands after ${after} again`
  const exitCode = cliExitCodes.refused
  switch (outcome) {
    case 'taken':
      return {
        json,
        text: `${begun}. The listener has taken the first request\nTo wait for the rest, run \`raft-sidecar status --wait --delivered\``,
      }
    case 'nothing-to-deliver':
      return { json, text: `There is no command after ${after} to deliver` }
    case 'failing':
      return {
        json,
        exitCode,
        text: `${begun}, but the listener has taken none yet: ${oneLine(reason ?? 'no answer')}\nThe node keeps trying. \`raft-sidecar deliveries\` shows each answer`,
      }
    case 'overruled':
      return {
        json,
        exitCode,
        text: `The listener has overruled the redelivery: it answered 409 with its own position, ${position}\nTo rebuild its data, keep a copy of its database, and give it one that is at ${after}. Then run this command again. If you lower only its position, it applies those commands twice`,
      }
    default:
      return outcome satisfies never
  }
}
