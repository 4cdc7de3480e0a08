// For each checker, the planted bugs that it must catch in real processes, with the faults that bring them out.

import { bug, type PlantedBug } from '../../sim/bugs/bug.ts'
import { plantedBug as planted } from '../../sim/bugs/planted-bugs.ts'
import type { Receiver } from './programs/settings.ts'

export interface Hunt {
  readonly checker: string
  readonly bug: PlantedBug
  readonly only: string
  readonly minutes: number
  /** Default: hooks. */
  readonly receiver?: Receiver
}

/** The simulator's bug of this kind needs monotonic clocks that run wrong. */
const earlyEnd = bug(
  'session ends before its holder knows',
  'server/node/services/sessions/local-session.ts',
  'freeAfterMs = 10_000',
  'freeAfterMs = 2500',
)

/** The simulator's bug of this kind needs a client that ends its session before it has released its jobs. */
const lostJob = bug(
  'job lost with its killed worker',
  'server/store/jobs/attempts.ts',
  "this.#fail(job, this.stop(job, 'lost'),",
  "if (!wasLost) { this.stop(job, 'lost'); this.#queue.jobs.replace(job, null) } else this.#fail(job, this.stop(job, 'lost'),",
)

// The simulator does not run `defineMachine`.
const earlyTimer = bug('timer runs early', 'js/machine/replica.ts', '.due(nowMs)', '.due(nowMs + 500)')
const keptChanges = bug(
  'failed command commits its drafts',
  'js/machine/atomic-state.ts',
  'return { error: withoutDrafts(error) }',
  'this.#hasher.commit(drafts.review()); return { error: withoutDrafts(error) }',
)
const staleRead = bug(
  'machine read without a barrier',
  'js/machine/running.ts',
  'await this.#catchUp(options)\n      if (',
  'if (',
)

export const hunts: readonly Hunt[] = [
  {
    checker: 'keys',
    bug: planted('read answered before it is applied'),
    only: 'loss,slow-disk,pause-sidecar',
    minutes: 0.5,
  },
  { checker: 'keys', bug: planted('transaction checks only its first condition'), only: 'delay', minutes: 0.5 },
  { checker: 'keys', bug: planted('append not synced'), only: 'blackout', minutes: 0.5 },
  { checker: 'commands', bug: planted('committed keys forgotten'), only: 'kill-sidecar', minutes: 0.5 },
  {
    checker: 'commands',
    bug: planted('cut snapshot accepted'),
    receiver: 'handwritten',
    only: 'cut-snapshots',
    minutes: 0.2,
  },
  {
    checker: 'barriers',
    bug: planted('barrier joins a request in flight'),
    receiver: 'listener',
    only: 'application-hangs',
    minutes: 0.3,
  },
  {
    checker: 'listeners',
    bug: planted('listener not told of a gap'),
    receiver: 'listener',
    only: 'replace',
    minutes: 0.5,
  },
  { checker: 'bank', bug: earlyTimer, receiver: 'machine', only: 'kill-worker', minutes: 0.2 },
  { checker: 'bank', bug: keptChanges, receiver: 'machine', only: 'kill-worker', minutes: 0.2 },
  { checker: 'bank', bug: staleRead, receiver: 'machine', only: 'isolate', minutes: 0.3 },
  { checker: 'jobs', bug: lostJob, only: 'kill-worker', minutes: 0.5 },
  { checker: 'jobs', bug: planted('job overtakes a delayed one of its group'), only: 'kill-worker', minutes: 0.5 },
  { checker: 'workflows', bug: planted('messages: repeat replaces the first'), only: 'kill-worker', minutes: 0.5 },
  { checker: 'locks', bug: earlyEnd, only: 'isolate', minutes: 0.5 },
  { checker: 'tokens', bug: planted('lock token taken from the session'), only: 'kill-worker', minutes: 0.5 },
  { checker: 'tokens', bug: planted('lock condition ignores the token'), only: 'pause-worker', minutes: 0.5 },
  { checker: 'schedule', bug: planted('due times dropped after a short outage'), only: 'shatter', minutes: 0.5 },
  {
    checker: 'stores',
    bug: planted('idempotency keys not taken from the snapshot'),
    only: 'kill-sidecar',
    minutes: 0.5,
  },
  {
    checker: 'digests',
    bug: planted('idempotency keys not taken from the snapshot'),
    only: 'kill-sidecar',
    minutes: 0.5,
  },
  { checker: 'operators', bug: planted('repair replaces only the snapshot'), only: 'repair', minutes: 0.2 },
  {
    checker: 'status',
    bug: planted('failing calls not reported'),
    receiver: 'handwritten',
    only: 'warning-before-json',
    minutes: 0.2,
  },
  {
    checker: 'status',
    bug: planted('failing calls reported indefinitely'),
    receiver: 'handwritten',
    only: 'warning-before-json',
    minutes: 0.2,
  },
  { checker: 'status', bug: planted('stuck queues not reported'), only: 'no-workers', minutes: 0.2 },
  {
    checker: 'recovery',
    bug: planted('job not announced after a restart or a snapshot'),
    only: 'kill-sidecar,isolate',
    minutes: 0.5,
  },
  { checker: 'crashes', bug: planted('full disk taken for a fatal error'), only: 'full-disk', minutes: 0.5 },
]
