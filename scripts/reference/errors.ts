// docs/reference/errors.md: the codes of the API, and the clients' own. The outcomes and remedies are here, so that the
// node does not carry them. The compiler demands one for each code of the API.

import { isTransient } from '../../src/js/client/calls/retries.ts'
import { errorOf } from '../../src/js/client/error.ts'
import { type Code, codes, rowOf } from '../../src/server/api/http/problem.ts'
import type { Outcome } from '../../src/server/base/errors.ts'
import type { RefusalCode } from '../../src/server/store/commands/refusals.ts'
import type { Property } from './documented-types.ts'
import { code, page, sentence, table, withCode } from './markdown.ts'

/** `no change`: the store refused the write, which may be in the log. Null: the answer has no outcome. */
type Advice = {
  readonly [One in Code]: readonly [
    outcome: One extends RefusalCode ? 'no change' : Outcome | 'no change' | null,
    remedy: string,
  ]
}

const status = 'Run `raft-sidecar status` to see why.'
const readDetail = 'Correct the request as `detail` says.'
const sameKey = 'Retry with the same idempotency key.'

const advice: Advice = {
  'already-applied': ['not_applied', 'Fix the application instead. `--force` skips the command anyway.'],
  'apply-pending': ['committed', `Check that the application runs. ${sameKey}`],
  'batch-too-large': ['not_applied', 'Send the batch in parts.'],
  'cannot-join': ['not_applied', 'Check that the new node runs, and read `detail`.'],
  'cannot-redeliver': ['not_applied', 'Choose a position that `detail` names.'],
  'cannot-repair': ['not_applied', 'Remove the cause, and try again.'],
  'change-in-progress': ['not_applied', 'Retry after that change.'],
  'command-skipped': ['not_applied', 'Fix the command or the application, and propose a new command.'],
  'command-too-large': ['not_applied', 'Store large data elsewhere and send a reference, or raise the setting.'],
  'commit-timeout': ['unknown', sameKey],
  compacted: [null, 'Discard your position, and start again from there.'],
  'condition-failed': ['no change', 'Read the key again, and retry with its new version.'],
  'forbidden-host': [
    'not_applied',
    'Use `localhost`, or give the node tokens. A proxy must pass on the `Host` header.',
  ],
  'forbidden-role': ['not_applied', 'Use a [token](../operate/security.md) with that role.'],
  'headers-too-large': ['not_applied', 'Shorten the URL or the headers.'],
  'idempotency-key-reused': ['not_applied', 'Use a new key for each different request.'],
  'index-not-reached': ['not_applied', 'Retry, or use another node.'],
  'internal-error': ['unknown', 'Read the log of the node, and report the bug.'],
  'invalid-command': ['not_applied', readDetail],
  'invalid-parameter': ['not_applied', readDetail],
  'invalid-request': ['not_applied', 'Check your HTTP client, and any proxy.'],
  'job-ambiguous': ['no change', 'Also give the `queue`.'],
  'job-ended': ['no change', 'Add a new job, or update a done job with `retry: true`.'],
  'job-finished': ['no change', 'Do nothing. The first finish counts.'],
  'job-has-steps': ['no change', 'Give `keepSteps: true` to keep the steps, or `false` to run them again.'],
  'job-not-failed': [
    'no change',
    'To run a held or delayed job now, use `raft-sidecar run-now`, which ends its earliest wait. To run a done job again, update it with `retry: true` and its data.',
  ],
  'retry-risk': [
    'not_applied',
    'Give the filter `retryRisk`: false retries the other jobs, and true only the risky ones.',
  ],
  'schedule-not-found': ['no change', 'Check the name with `raft-sidecar schedules`.'],
  'job-not-found': [
    'no change',
    'Check the queue and the id. Raise `keepResults` if jobs are deleted too early. After an add that waits for its result, the job was added and then deleted.',
  ],
  'job-not-waiting': ['no change', 'Check the state of the job.'],
  'job-passed-on': ['no change', 'Drop the result. The job was cancelled, finished or given to another worker.'],
  'job-running': ['no change', 'Wait for the attempt to end, or cancel the job.'],
  'key-not-found': ['no change', 'Set the key. Its TTL may have expired.'],
  'last-voter': ['not_applied', 'Add or promote another member first.'],
  'leadership-lost': ['unknown', sameKey],
  'lock-held': ['no change', 'Wait longer, or try again later.'],
  'member-unreachable': ['not_applied', 'Start that member. `--force` skips the command anyway.'],
  'meta-too-large': ['no change', 'Store large values and step results elsewhere.'],
  'method-not-allowed': ['not_applied', 'Check the method in the [HTTP API](../clients/http-api.md).'],
  'no-leader': ['not_applied', 'Retry. If the error persists, check that a majority of the voters is running.'],
  'no-quorum': ['not_applied', 'Start the missing voters first.'],
  'not-a-member': ['not_applied', 'Use another node, or wait until this node has joined.'],
  'not-caught-up': ['not_applied', 'Retry when the member has caught up.'],
  'not-found': ['not_applied', 'Check the URL.'],
  'not-founded': ['not_applied', 'Start every node in `MEMBERS`, or check `JOIN`.'],
  'not-leader': [null, 'Run `raft-sidecar leader` to find the leader.'],
  'not-skippable': ['not_applied', 'Take the index from `raft-sidecar status`.'],
  'queue-full': [
    'no change',
    'Add the job later, with a new idempotency key, or raise the limit. See [Backpressure](../jobs/backpressure.md).',
  ],
  'read-timeout': ['not_applied', `Retry. ${status}`],
  'request-timeout': ['not_applied', 'Send the request again, without pauses.'],
  'result-unknown': [
    'committed',
    'Stop retrying, and do not use a new key. [Read the outcome from your state](../webhooks/hooks.md#keep-an-outcome).',
  ],
  'session-ended': ['no change', 'Stop the work of that session, and open a new session.'],
  'set-aside': ['not_applied', '[Repair the instance](../machines/differences.md#repair-an-instance).'],
  'shutting-down': ['not_applied', 'Retry after the restart, or use another node.'],
  'snapshot-failed': [null, 'Read `detail`, and retry.'],
  'still-deleting': ['not_applied', 'Erase again in a moment, with a new idempotency key.'],
  'still-reachable': ['not_applied', 'Stop the old node first, or give `--force`.'],
  'storage-full': ['not_applied', 'Free space on the disk of the data directory.'],
  'store-full': [
    'no change',
    'Delete keys or jobs, or [raise the limit](../operate/production.md#memory). Retry with a new idempotency key.',
  ],
  'too-many-keys': ['not_applied', 'Slow down, or raise `MAX_IDEMPOTENCY_KEYS`.'],
  'too-many-locks': ['no change', 'Release some locks.'],
  'too-many-matches': ['no change', 'Delete the keys in parts, with longer prefixes.'],
  'too-many-proposals': ['not_applied', 'Slow down, and retry.'],
  'too-many-queues': [
    'no change',
    'Delete unused queues, or use [groups](../jobs/order-and-limits.md) within one queue.',
  ],
  'too-many-schedules': ['no change', 'Delete some schedules. For a single run, add a job with `at`.'],
  'too-many-sessions': ['no change', 'Use one client for each process.'],
  'too-many-streams': ['not_applied', 'Retry. Close unused watches, read every answer to its end, or use more nodes.'],
  'transfer-failed': [null, 'Retry, or choose another voter.'],
  unauthorized: ['not_applied', 'Send a valid [token](../operate/security.md).'],
  'unique-in-use': ['no change', 'Let the other job end, or cancel it.'],
  'unknown-member': ['not_applied', 'Take the id from `raft-sidecar members`.'],
  'unsupported-media-type': ['not_applied', 'Send the content type that `detail` names.'],
  'upgrade-pending': ['not_applied', `Finish the upgrade or the deployment. ${status}`],
}

/** A test compares these with src/go/errors.go. */
const codesOfGo = [
  ['interrupted', 'Go only: the context of the call has ended.', 'Check the outcome before you repeat a write.'],
  ['invalid-argument', 'Go only: an argument of the call is invalid.', 'Correct the argument that the message names.'],
  [
    'outer-context',
    "Go only: another goroutine called `OnFinish` with the handler's context while a step ran.",
    'If that step started the goroutine, pass the context of the step.',
  ],
  [
    'wrong-type',
    'Go only: a stored value does not fit the type that should receive it.',
    'Correct the type or the value.',
  ],
] as const

export function errorsPage(ownCodes: readonly Property[]): string {
  const all = (Object.keys(codes) as Code[]).sort()
  const own = [...ownCodes.map(({ name, paragraphs }) => [name, ...paragraphs]), ...codesOfGo]
  return page(
    'Error codes',
    '`src/server/api/http/problem.ts`, `src/js/client/error.ts` and `scripts/reference/errors.ts`',
    'Every error has a stable `code`. Test the code in your program, because the message may change. The TypeScript client rejects with a `SidecarError`. The HTTP API answers with `application/problem+json`, where `detail` is the message.',
    '## Outcomes',
    'The error of a write also has an `outcome`, which tells you whether a retry is safe. The tables show the usual outcome of each code. Always trust the field itself: if an earlier attempt may have succeeded, the outcome can be `unknown` with any code.',
    table(
      ['Outcome', 'Meaning'],
      [
        ['`not_applied`', 'The write had no effect. It is safe to retry.'],
        ['`unknown`', 'The write may still take effect. Retry only with the same idempotency key.'],
        [
          '`committed`',
          'The write is in the [log](../concepts.md#log). It takes effect, unless the answer has `succeeded: false`.',
        ],
      ],
    ),
    'Below, "no change" means that the [store](../concepts.md#store) refused the write. The outcome is then `not_applied`, or `committed` with `succeeded: false`.',
    '## Temporary errors of the API',
    'Most calls of the TypeScript client retry these errors automatically, until their timeout. Over plain HTTP, retry with a backoff, and respect `Retry-After`.',
    apiTable(all.filter(isRetried)),
    '## Other errors of the API',
    'Several of these errors mean that you have reached a [limit](limits.md).',
    apiTable(all.filter((one) => !isRetried(one))),
    '## Errors of the clients',
    'The clients create these errors themselves. You get them from a call, in `onError`, or as `signal.reason` in a handler or under a lock.',
    table(
      ['Code', 'Meaning', 'What to do'],
      own.map(([name = '', meaning = '', remedy]) => {
        if (remedy === undefined)
          throw new Error(`The code ${name} has no remedy. Add a second paragraph to its comment.`)
        return [code(name), meaning, remedy]
      }),
    ),
  )
}

function isRetried(one: Code): boolean {
  const [httpStatus, , retryAfterS] = rowOf(one)
  return isTransient(errorOf({ code: one }, httpStatus, true, retryAfterS === undefined ? null : retryAfterS * 1000))
}

function apiTable(shown: readonly Code[]): string {
  const rows = shown.map((one) => {
    const [httpStatus, meaning] = rowOf(one)
    const [outcome, remedy] = advice[one]
    const shownOutcome = outcome === null || outcome === 'no change' ? (outcome ?? '') : code(outcome)
    return [code(one), String(httpStatus), shownOutcome, withCode(sentence(meaning)), remedy]
  })
  return table(['Code', 'Status', 'Outcome', 'Meaning', 'What to do'], rows)
}
