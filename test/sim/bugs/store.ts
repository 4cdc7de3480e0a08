// The planted bugs of src/server/store/. See planted-bugs.ts.

import { bug, inStoreTest, type PlantedBug, withSessions } from './bug.ts'

export const storeBugs: readonly PlantedBug[] = [
  // Exactly once
  {
    ...bug(
      'digest ignored',
      'server/store/store.ts',
      "if (this.#digest(kind, kind === 'store' ? unsigned(payload) : payload) === first.digest) return true",
      'return true',
    ),
    directed:
      'test/alone/store/idempotency-table.test.ts: a key leads to its command, and a different command with the same key is recognised',
  },
  {
    ...bug('idempotency keys not taken from the snapshot', 'server/store/snapshot.ts', 'table.add({', 'void ({'),
    directed: 'test/alone/store/snapshot.test.ts: a store that is restored from a snapshot equals the original',
  },
  {
    ...bug(
      'skips not taken from the snapshot',
      'server/store/snapshot.ts',
      'this.#tables.skips.skip({ index, reason })',
      '',
    ),
    directed: 'test/alone/store/snapshot.test.ts: a store that is restored from a snapshot equals the original',
  },
  {
    ...bug(
      'result of a store command forgotten',
      'server/store/store.ts',
      'resultJson: result === null ? null : JSON.stringify(result)',
      'resultJson: null',
    ),
    directed: 'test/alone/store/idempotency-table.test.ts: a key of a store command keeps the result of the command',
  },
  {
    ...bug(
      'wrong clock uses up the time for which keys are kept',
      'server/store/store.ts',
      'Math.max(now.clusterTimeMs, clusterTimeMs)',
      'Math.max(now.clusterTimeMs, entry.timestampMs)',
    ),
    directed: 'test/alone/store/idempotency-table.test.ts: a key expires after a day in cluster time, and not before',
  },
  {
    ...bug('keys never expire by time', 'server/store/idempotency-table.ts', 'ageMs >= keyLifetimeMs', 'ageMs < 0'),
    directed: 'test/alone/store/idempotency-table.test.ts: a key expires after a day in cluster time, and not before',
  },
  {
    ...bug(
      'one key too many kept',
      'server/store/idempotency-table.ts',
      'count > maxKeys &&',
      'count > maxKeys + 1 &&',
    ),
    directed:
      'test/alone/store/idempotency-table.test.ts: keys above the limit expire after a minute, the oldest first',
  },
  {
    ...bug(
      'keys expire before a client can repeat its request',
      'server/store/idempotency-table.ts',
      'count > maxKeys && ageMs >= minKeyLifetimeMs',
      'count > maxKeys',
    ),
    directed:
      'test/alone/store/idempotency-table.test.ts: keys above the limit expire after a minute, the oldest first',
  },
  {
    ...bug(
      'keys with the same hash confused',
      'server/store/key-index.ts',
      'if (command.key === key) return command',
      'return command',
    ),
    directed: 'test/alone/store/slow/idempotency-model.test.ts: keys with the same hash are told apart',
  },
  {
    ...bug(
      'a copy of the keys shares a buffer that is overwritten',
      'server/store/key-rows.ts',
      'if (newest !== undefined) newest.text = resized(newest.text, newest.text.length)',
      '',
    ),
    directed:
      'test/alone/store/slow/idempotency-model.test.ts: a copy keeps its keys and long results while the table turns over',
  },
  {
    ...bug(
      'a copy of the keys loses results that are forgotten later',
      'server/store/key-rows.ts',
      'block.longResults.slice()',
      'block.longResults',
    ),
    directed:
      'test/alone/store/slow/idempotency-model.test.ts: a copy keeps its keys and long results while the table turns over',
  },
  // Skips
  {
    ...bug(
      'command skipped although it was released',
      'server/store/store.ts',
      'if (this.skips.holdOf(command.index)?.at.index !== command.heldAt) return notHeld',
      '',
    ),
    directed: 'test/alone/store/store.test.ts: a command is skipped only while its hold lasts',
  },
  // Snapshots and what leaves the log (§7)
  {
    ...bug(
      'copy of a store changes with the store',
      'server/store/key-values.ts',
      'if (changedIndexOf(old) <= this.#index) this',
      'if (changedIndexOf(old) < 0) this',
    ),
    directed: 'test/alone/store/snapshot.test.ts: a snapshot is not changed by writes while it is being read',
  },
  ...withSessions([
    // Locks
    bug(
      'lock token taken from the session',
      'server/store/locks.ts',
      "state: 'held', token: now.index",
      "state: 'held', token: this.#sessions.get(next.session).number",
    ),
    bug('lock condition ignores the token', 'server/store/locks.ts', 'holder.token === token && ', ''),
    bug(
      'lock line not taken from the snapshot',
      'server/store/snapshot-rows.ts',
      'locks.add(claim)',
      "if (claim.state !== 'waiting') locks.add(claim)",
    ),
    // Keys and transactions
    bug(
      'key expires early',
      'server/store/tables.ts',
      'this.values.firstExpired(this.now.clusterTimeMs)',
      'this.values.firstExpired(this.now.clusterTimeMs + 500)',
    ),
    bug('key shortened by an extension', 'server/store/key-values.ts', ' || lifetime.expiresMs >= expiresMs', ''),
    bug(
      'transaction checks only its first condition',
      'server/store/transactions.ts',
      'of conditions.entries()',
      'of conditions.slice(0, 1).entries()',
    ),
    bug(
      'transaction applied in part',
      'server/store/transactions.ts',
      "if (typeof growth === 'string') return",
      "if (typeof growth === 'string' && at > 0) carryOut(tables, transaction.changes[0])\nif (typeof growth === 'string') return",
    ),
    bug(
      'transaction exceeds the byte limit',
      'server/store/transactions.ts',
      'growthBytes += typeof',
      'growthBytes = typeof',
    ),
    // Numbered keys
    bug(
      'numbered key retired at the floor',
      'server/store/numbered-keys.ts',
      'request.number < (',
      'request.number <= (',
    ),
    bug(
      'numbered batch answered with its first line',
      'server/store/numbered-keys.ts',
      'commands[this.#line]',
      'commands[Math.min(this.#line, 1)]',
    ),
    bug(
      'numbered key answered with the result of another change',
      'server/store/store.ts',
      'return hasChecksum(repeat, first.digest)',
      'return true',
    ),
    {
      ...bug(
        'numbered key used before the version was raised',
        'server/store/store.ts',
        'this.version >= since.numberedKeys && this.isNumbered',
        'this.isNumbered',
      ),
      directed: 'test/alone/store/numbered-keys.test.ts: a numbered key from before the upgrade is still found',
    },
    // Schedules
    {
      ...bug(
        'due time follows the deletion of its schedule',
        'server/store/command.ts',
        " || command?.op === 'unschedule'",
        '',
      ),
      directed:
        'test/alone/node/whole/time/scheduler.test.ts: no command follows the deletion of its schedule, while other schedules run',
    },
    bug('due times begin again with the same definition', 'server/store/schedules.ts', '= isSame ? old : ', '= '),
    // Jobs
    bug(
      'job lost with its worker',
      'server/store/jobs/attempts.ts',
      "if (isOrderly) this.#tryAgain(job, this.#stopUnspent(job, 'released'), 0, job.details)",
      "if (isOrderly) { this.stop(job, 'released'); jobs.replace(job, null) }",
    ),
    bug(
      'job result accepted twice',
      'server/store/transactions.ts',
      "if (typeof found === 'string') return found",
      "if (typeof found === 'string') return found === 'job-finished' ? 0 : found",
    ),
    bug(
      'job finished with an old token',
      'server/store/jobs/queues.ts',
      ' && job.runs.token === token) return',
      ') return',
    ),
    bug(
      'job overtakes a delayed one of its group',
      'server/store/jobs/groups.ts',
      'hasEnded(job) || job.details.isAway',
      "hasEnded(job) || job.state === 'delayed' || job.details.isAway",
    ),
    bug(
      'job starts before its delay is over',
      'server/store/jobs/queue.ts',
      'job.atMs <= timestampMs',
      'job.atMs <= timestampMs + 500',
    ),
    bug(
      'job exceeds the slots',
      'server/store/jobs/workers.ts',
      'slots - jobIds.size - paused',
      'slots - (jobIds.size >> 1) - paused',
    ),
    bug(
      'job exceeds the concurrency',
      'server/store/jobs/assignment.ts',
      'stopping.size >= concurrency',
      'stopping.size > concurrency',
    ),
    bug('job exceeds the rate', 'server/store/jobs/queue.ts', 'this.#startsMs.slice(-rate.jobs)', '[]'),
    bug('job rate not taken from the snapshot', 'server/store/jobs/queue.ts', 'this.#startsMs = [...startsMs]', ''),
    // Blame
    bug(
      'blame: finishes have no reserve',
      'server/store/transactions.ts',
      'isOfBegunJob ? fitsReserve(',
      'false ? fitsReserve(',
    ),
    bug('blame: failures fill a full store', 'server/store/jobs/attempts.ts', 'isTight : isFull)', 'isTight : false)'),
    bug(
      'blame: maxRun counts beyond the reserve',
      'server/store/jobs/queue.ts',
      ' && this.#store.runsCountFromMs <= latestStartMs',
      '',
    ),
    ...inStoreTest('blame', 'a job that crashes its worker takes its neighbours with it only twice', [
      bug(
        'blame: suspects run together',
        'server/store/jobs/assignment.ts',
        'if (isSuspect && sessions.runsSuspect(session)) continue',
        '',
      ),
    ]),
    bug(
      'blame: retry returns to the worker that failed it',
      'server/store/jobs/assignment.ts',
      'if (doubt === 0 && failures === 0) return',
      'return',
    ),
    bug('blame: silent sessions get jobs', 'server/store/jobs/workers.ts', 'isSilent ? 0 : ', ''),
    bug('blame: place freed at once', 'server/store/jobs/attempts.ts', 'clusterTimeMs + stopWithinMs', 'clusterTimeMs'),
    bug(
      'blame: chosen id forgotten with its result',
      'server/store/jobs/retention.ts',
      'isNamed && untilMs > now.clusterTimeMs',
      'false',
    ),
    bug(
      'blame: result deleted before it can be read',
      'server/store/jobs/retention.ts',
      'Math.max(keepMs, minResultMs)',
      'keepMs',
    ),
    bug(
      'blame: wide characters counted as narrow',
      'server/store/size.ts',
      'Math.max(utf8Bytes, 2 * text.length)',
      'utf8Bytes',
    ),
    bug(
      'blame: one-time schedule runs again',
      'server/store/schedules.ts',
      'Math.max(timing.atMs - 1, ranMs)',
      'timing.atMs - 1',
    ),
  ]),
]
