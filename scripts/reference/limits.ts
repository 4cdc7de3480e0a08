// docs/reference/limits.md. Each number is imported from the constant that enforces it.

import { truncatedResultBytes } from '../../src/cli/programs/job-handlers.ts'
import { machineLimits } from '../../src/common/machine-limits.ts'
import { formatSize } from '../../src/common/size.ts'
import { maxAwaitedMessages, maxHoldReasonLength, maxStepNameLength, maxWaits } from '../../src/common/workflow.ts'
import { maxEventChars } from '../../src/js/client/calls/event-stream.ts'
import { maxDepth } from '../../src/js/machine/flaws.ts'
import { maxJobBytes } from '../../src/js/machine/job-text.ts'
import { maxBatchBodyBytes, maxLines } from '../../src/server/api/bodies/lines.ts'
import { maxWaitingReads, reserveBytes } from '../../src/server/api/http/answer-budget.ts'
import { maxLimit, maxTimeoutMs } from '../../src/server/api/http/parameters.ts'
import { maxOtherStreams, maxSearches, maxSessionStreams } from '../../src/server/api/http/stream-slots.ts'
import { maxUnsentBytes, patientTimeouts, readerTimeoutMs, smallAnswerBytes } from '../../src/server/api/http/unsent.ts'
import { maxAwaited } from '../../src/server/api/jobs/job-waits.ts'
import { maxFounders } from '../../src/server/config/members.ts'
import { settings } from '../../src/server/config/settings.ts'
import { maxResultBytes } from '../../src/server/delivery/results.ts'
import { maxJsonDepth } from '../../src/server/json/json.ts'
import { maxMembers } from '../../src/server/node/members/member-changes.ts'
import { largestDefaultBytes } from '../../src/server/node/shared/heap.ts'
import { voterLimits } from '../../src/server/raft/configuration.ts'
import { maxDeletedKeys, maxKeyBytes } from '../../src/server/store/command.ts'
import { maxPlainNameLength } from '../../src/server/store/commands/fields.ts'
import { limits } from '../../src/server/store/commands/limits.ts'
import { maxHistory } from '../../src/server/store/jobs/job.ts'
import { maxSkips } from '../../src/server/store/skips.ts'
import { exceptionsSection } from './exceptions.ts'
import { number, page, table } from './markdown.ts'

const yearMs = 366 * 24 * 60 * 60 * 1000
/** The event `synced` lists every running job of a session like this, and the client limits the size of an event. */
const listedJob = `${JSON.stringify({ queue: 'mails', id: 'x'.repeat(limits.nameLength), token: 1e9 })},`

export function limitsPage(): string {
  const commandBytes = setting('MAX_COMMAND_BYTES')
  const runningJobs = Math.floor(maxEventChars / listedJob.length / 10_000) * 10_000
  return page(
    'Limits',
    'the constants in `src/` that enforce the limits, and `scripts/reference/exceptions.ts`',
    'A limit that names a [setting](settings.md) can be changed. The other limits are fixed. [Error codes](errors.md) says what to do when a call exceeds a limit.',
    ...section('Data', [
      [
        'All keys, jobs and schedules in the [store](../concepts.md#store)',
        `\`MAX_STORE_BYTES\`. The default is ${size(largestDefaultBytes)}, or less with [little memory](../operate/production.md#memory).`,
      ],
      ['One command or transaction, including the value of a key, or the data or result of a job', commandBytes],
      ['Changes in one transaction', number(limits.changes)],
      ['Conditions in one transaction', number(limits.changes)],
      ['One batch', `${number(maxLines)} lines and ${size(maxBatchBodyBytes)}`],
      ['Nesting of JSON', `${maxJsonDepth} levels`],
      ['Keys that one call deletes by prefix', number(maxDeletedKeys)],
      ['Result of a command that is kept for a repeated request', size(maxResultBytes)],
      ['A duration, such as a delay or a TTL', `${limits.durationMs / yearMs} years`],
    ]),
    ...section('Names', [
      ['A key', `${number(maxKeyBytes)} bytes`],
      ['The id, name, group or unique key of a job', characters(limits.nameLength)],
      ['The name of a step, a wait or a message', characters(maxStepNameLength)],
      ['The name of an entry of the meta', characters(limits.nameLength)],
      ['The name of a lock', characters(limits.nameLength)],
      ['The name of a queue or a schedule', `${characters(maxPlainNameLength)}: ASCII letters, digits and \`_ . : -\``],
    ]),
    ...section('Jobs', [
      [
        'The meta of one job, including its saved steps, messages and open waits',
        `${number(limits.metaEntries)} entries and ${size(limits.metaBytes)}`,
      ],
      ['Entries of the meta that one change sets or deletes', number(limits.patchEntries)],
      ['Children in one step', number(limits.children)],
      ['Attempts of a job', number(limits.count)],
      ['Open waits of one job', number(maxWaits)],
      ['Messages that one `waitForAny` lists', number(maxAwaitedMessages)],
      ['Attempts in the history of a job', `the last ${maxHistory}`],
      [
        'Error of a failed attempt',
        `${characters(limits.errorLength)} of the message, and ${number(limits.stackLength)} of the stack`,
      ],
      ['Reason of a held job', `${characters(maxHoldReasonLength)}. A longer one is truncated.`],
      ['Priority', `from -${number(limits.count)} to ${number(limits.count)}`],
      ['A rate limit', `${number(limits.rate)} jobs per period`],
      ['[Slots](../concepts.md#slot) of one worker', number(limits.slots)],
      ['Jobs that one `takeJobs` asks for', number(limits.itemsPerEntry)],
      [
        'Running jobs in one session of the TypeScript client',
        `about ${number(runningJobs)}, if they have the longest ids`,
      ],
      [
        'Result of a job under `raft-sidecar work`',
        `\`MAX_COMMAND_BYTES\`. Longer output fails the job. \`--truncate\` keeps its first ${size(truncatedResultBytes)}.`,
      ],
    ]),
    ...section('A cluster', [
      ['Members', number(maxMembers)],
      ['Founding members, in `MEMBERS`', number(maxFounders)],
      ['Voters', number(Math.max(...voterLimits))],
      [
        'Queues',
        `${number(limits.queues)}, including those that a schedule, \`onFailure\` or \`onUnread\` names. \`raft-sidecar.unread\` does not count`,
      ],
      ['Schedules', number(limits.schedules)],
      ['[Sessions](../concepts.md#session)', number(limits.sessions)],
      ['Holders of locks and their waiters, together', number(limits.claims)],
      ['Skipped commands that are remembered', `the last ${number(maxSkips)}`],
      ['Remembered idempotency keys', `${setting('MAX_IDEMPOTENCY_KEYS')}. That many UUIDs take 30 MiB, plus results`],
    ]),
    ...section('A node', [
      ['Sessions', number(maxSessionStreams)],
      ['Other streams and waiting reads', number(maxOtherStreams)],
      ['Searches and changes of many jobs', number(maxSearches)],
      [
        `Answers above ${size(smallAnswerBytes)} that clients have not read yet`,
        `${size(maxUnsentBytes)}, and ${size(reserveBytes)} more for operators. Further large reads wait, and get 429 after their \`timeout\`. Writes never wait for this.`,
      ],
      ['Reads of one route that wait for their turn', number(maxWaitingReads)],
      [
        'Time in which a client reads nothing of an answer',
        `${(patientTimeouts * readerTimeoutMs) / 60_000} minutes, or ${readerTimeoutMs / 1000} s for a stream and while unread answers keep other reads waiting. The node then closes the connection. A session stays open unless it keeps other reads waiting.`,
      ],
      ['Waits for the results of jobs', number(maxAwaited)],
      ['Writes that wait for their answer', setting('MAX_PENDING_PROPOSALS')],
      ['Total size of those writes', setting('MAX_PENDING_BYTES')],
      ['The `timeout` of one HTTP request', `${maxTimeoutMs / 1000} s`],
      ['Items in one page of a list', number(maxLimit)],
    ]),
    ...section('A state machine', [
      ['The arguments of a call, or the initial state', commandBytes],
      ['The state in a snapshot', `${machineLimits.stateBytes / 1e6} MB, nested up to ${maxDepth} levels`],
      ['One job from `addJob`', `${size(maxJobBytes)}, and less than \`MAX_COMMAND_BYTES\``],
      [
        'Jobs in the outbox, which wait to enter one queue',
        `${number(machineLimits.outboxJobs)} jobs and ${size(machineLimits.outboxBytes)}. Beyond that, \`addJob\` throws.`,
      ],
      ['Entries of one Map or Set', number(machineLimits.entries)],
      ['Queues that have an outbox at the same time', number(machineLimits.queues)],
    ]),
    ...exceptionsSection(),
  )
}

function section(title: string, rows: readonly (readonly [what: string, limit: string])[]): readonly string[] {
  return [`## ${title}`, table(['What', 'Limit'], rows)]
}

function setting(name: keyof typeof settings.properties): string {
  const { default: value } = settings.properties[name] as { readonly default?: string | number }
  return `\`${name}\`, ${typeof value === 'number' ? number(value) : withSpace(`${value}`)} by default`
}

function size(sizeBytes: number): string {
  return withSpace(formatSize(sizeBytes))
}

function withSpace(size: string): string {
  return size.replace(/(?<=\d)(?=[KMG])/, ' ')
}

function characters(count: number): string {
  return `${number(count)} characters`
}
