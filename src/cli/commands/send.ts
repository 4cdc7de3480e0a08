// `send`: sends a message to a job.

import type { MessageStatus } from '../../common/workflow.ts'
import type { Client } from '../../js/client/client.ts'
import type { CliEnvironment } from '../environment.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { usageError } from '../failure.ts'
import { readData } from '../input.ts'
import type { Printed } from '../sidecar-call.ts'
import type { TimeoutOption } from './commands.ts'

interface Message {
  readonly queue: string
  readonly id: string
  readonly name: string
  readonly text: string | undefined
}

const meanings: Readonly<Record<MessageStatus, string>> = {
  accepted: 'the job has got the message',
  duplicate: 'the job already has a message with this name, and keeps that one',
  late: 'the wait for this message has timed out, or the job has ended',
}

/** A duplicate is a success, so that a script can repeat the command. */
export async function sendToJob(
  client: Client,
  { queue, id, name, text }: Message,
  { timeout }: TimeoutOption,
  { stdin }: CliEnvironment,
): Promise<Printed> {
  if (text === undefined && /^\s*'?[[{]/.test(name))
    throw usageError('The name of the message looks like JSON: give the name first, and then the value')
  const value = text === undefined ? null : await readData(text, stdin, 'The value')
  // The first message counts, so the empty output of a failed program must not use up the name.
  if (value === '' && text !== '""')
    throw usageError('The value is empty: check the variables of your script, or leave the value out')
  const answer = await client.queue(queue).send(id, name, value, { timeoutMs: timeout })
  const { status, unread } = answer
  const meaning = unread ? 'the job has ended, and its earlier message with this name is unread' : meanings[status]
  return {
    json: answer,
    text: `${status}: ${meaning}${status === 'accepted' && text === undefined ? ', without a value' : ''}`,
    exitCode: status === 'late' ? cliExitCodes.refused : cliExitCodes.ok,
  }
}
