// The planted bugs that only histories with sessions reach. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

export const coordinationBugs: readonly PlantedBug[] = [
  // Sessions
  bug(
    'session confirmed by a leader that was replaced',
    'node/sessions/sessions.ts',
    'this.#askedMs = askedMs',
    `this.#askedMs = askedMs
    this.hasLed = this.#core.leader()?.self ?? this.hasLed
    if (this.hasLed && this.#core.leader() === null) this.#confirm(askedMs)`,
  ),
  bug('session confirmed by a read lease', 'node/sessions/sessions.ts', "validMs, 'read-index')", "validMs, 'lease')"),
  bug(
    'session counted from the answer',
    'node/sessions/sessions.ts',
    '() => this.#confirm(askedMs)',
    '() => this.#confirm(this.#core.options.clock.monotonicMs())',
  ),
  bug(
    'session confirmed before the store has caught up',
    'node/reads/reads.ts',
    "await this.#waitFor(reader, index, deadlineMs, 'read-timeout')",
    "if (timeoutMs !== 7500) await this.#waitFor(reader, index, deadlineMs, 'read-timeout')",
  ),
  bug(
    'session ended by a new leader that does not wait',
    'node/time/timekeeper.ts',
    'this.#heardMs.clear()',
    'this.#heardMs = new Map([...this.#core.store.sessions.members].map((member) => [member, 0]))',
  ),
  bug(
    'session confirmed while its end is uncommitted',
    'node/time/timekeeper.ts',
    'this.#endIndexes.set(member, index)',
    '',
  ),
  bug(
    'session without a margin for wrong clocks',
    'node/sessions/local-session.ts',
    'freeAfterMs = 10_000',
    'freeAfterMs = 7600',
  ),
  bug(
    'session of a remote client ends with its connection',
    'node/sessions/local-session.ts',
    'if (this.#endMs !== Number.POSITIVE_INFINITY) return',
    '',
  ),
  bug(
    'session ended by a restart of its sidecar',
    'node/sessions/local-session.ts',
    'this.#endMs = this.#nowMs + freeAfterMs',
    'this.#endMs = this.#nowMs + 100',
  ),
  bug('session of a silent member never ends', 'node/time/timekeeper.ts', 'this.#endSilentMembers(nowMs)', ''),

  // Locks
  bug(
    'lock freed before its holder can know',
    'node/sessions/local-session.ts',
    'freeMs: this.#confirmedMs + freeAfterMs',
    'freeMs: 0',
  ),
  bug('lock never freed after it was lost', 'node/sessions/local-session.ts', 'if (nowMs >= freeMs)', 'if (false)'),
  bug(
    'lock token taken from the session',
    'store/locks.ts',
    "state: 'held', token: now.index",
    "state: 'held', token: this.#sessions.get(next.session).number",
  ),
  bug('lock condition ignores the token', 'store/locks.ts', 'holder.token === token && ', ''),
  bug(
    'lock line not taken from the snapshot',
    'store/snapshot-rows.ts',
    'locks.add(claim)',
    "if (claim.state !== 'waiting') locks.add(claim)",
  ),

  // Keys and transactions
  bug(
    'key expires early',
    'store/tables.ts',
    'this.values.firstExpired(this.now.clusterTimeMs)',
    'this.values.firstExpired(this.now.clusterTimeMs + 500)',
  ),
  bug(
    'key expires early after an election',
    'raft/leader.ts',
    's.log.lastTimes.clusterTimeMs - Math.floor(s.nowMs)',
    's.log.lastTimes.clusterTimeMs - Math.floor(s.nowMs) + (s.log.lastTimes.clusterTimeMs > 20_000 ? 5000 : 0)',
  ),
  bug('key shortened by an extension', 'store/key-values.ts', ' || lifetime.expiresMs >= expiresMs', ''),
  bug(
    'transaction checks only its first condition',
    'store/transactions.ts',
    'of conditions.entries()',
    'of conditions.slice(0, 1).entries()',
  ),
  bug(
    'transaction applied in part',
    'store/transactions.ts',
    "if (typeof growth === 'string') return",
    "if (typeof growth === 'string' && at > 0) carryOut(tables, changes[0])\nif (typeof growth === 'string') return",
  ),
  bug('transaction exceeds the byte limit', 'store/transactions.ts', 'growthBytes += growth', 'growthBytes = growth'),
  bug(
    'byte limit written before the version was raised',
    'node/writes/leader-duties.ts',
    'store.version >= since.coordination && ',
    '',
  ),

  // Numbered keys
  bug(
    'numbered key accepted below the floor',
    'node/writes/repeated-keys.ts',
    'if (store.isRetired(key)) return null',
    '',
  ),
  bug('numbered key retired at the floor', 'store/numbered-keys.ts', 'request.number < (', 'request.number <= ('),
  bug(
    'numbered batch answered with its first line',
    'store/numbered-keys.ts',
    'commands[this.#line]',
    'commands[Math.min(this.#line, 1)]',
  ),
  bug(
    'numbered key used before the version was raised',
    'store/store.ts',
    'this.version >= since.coordination && this.#tables',
    'this.#tables',
  ),

  // Schedules
  bug(
    'due time appended again before it is applied',
    'node/time/scheduler.ts',
    'store.appliedIndex < this.#appended.index',
    'false',
  ),
  bug('due time follows the deletion of its schedule', 'store/command.ts', " || command?.op === 'unschedule'", ''),
  bug('due times dropped after a short outage', 'node/time/scheduler.ts', 'maxLateMs = 60_000', 'maxLateMs = 1000'),
  bug('due times begin again with the same definition', 'store/schedules.ts', '= isSame ? old', '= false ? old'),
  bug(
    'due times of a new schedule never found',
    'node/time/scheduler.ts',
    ' && idle.changeCount === schedules.changeCount',
    '',
  ),

  // Jobs
  bug(
    'job lost with its worker',
    'store/jobs/queue.ts',
    'if (isOrderly) this.#release(job, now)',
    'if (isOrderly) { this.#release(job, now); this.jobs.replace(this.jobs.get(id), null) }',
  ),
  bug(
    'job result accepted twice',
    'store/transactions.ts',
    "if (typeof found === 'string') return found",
    "if (typeof found === 'string') return found === 'job-finished' ? 0 : found",
  ),
  bug('job finished with an old token', 'store/jobs/queues.ts', ' && job.runs.token === token', ''),
  bug(
    'job overtakes a delayed one of its group',
    'store/jobs/job-table.ts',
    '!hasEnded(next))',
    "!hasEnded(next) && next.state !== 'delayed')",
  ),
  bug(
    'job starts before its delay is over',
    'store/jobs/queue.ts',
    'job.atMs <= timestampMs',
    'job.atMs <= timestampMs + 500',
  ),
  bug(
    'job exceeds the slots',
    'store/jobs/workers.ts',
    'slots - jobIds.size - paused',
    'slots - (jobIds.size >> 1) - paused',
  ),
  bug(
    'job exceeds the concurrency',
    'store/jobs/queue.ts',
    'stopping.size >= concurrency',
    'stopping.size > concurrency',
  ),
  bug('job exceeds the rate', 'store/jobs/queue.ts', 'this.#startsMs.slice(-rate.jobs)', '[]'),
  bug('job rate not taken from the snapshot', 'store/jobs/queue.ts', 'this.#startsMs = [...startsMs]', ''),
  bug(
    'job not announced after a restart or a snapshot',
    'node/sessions/local-session.ts',
    ', ...this.#runningJobs()]',
    ']',
  ),

  // Blame
  bug('blame: finishes have no reserve', 'store/transactions.ts', 'return mayUseReserve || ', 'return '),
  bug('blame: failures fill a full store', 'store/jobs/queue.ts', '!this.#around.isFull', 'true'),
  bug(
    'blame: maxRun counts beyond the reserve',
    'store/jobs/queue.ts',
    ' && this.#around.runsCountFromMs <= latestStartMs',
    '',
  ),
  bug(
    'blame: suspects run together',
    'store/jobs/assignment.ts',
    'if (isSuspect && sessions.runsSuspect(session)) continue',
    '',
  ),
  bug(
    'blame: retry returns to the worker that failed it',
    'store/jobs/assignment.ts',
    'if (failures === 0) return',
    'return',
  ),
  bug('blame: silent sessions get jobs', 'store/jobs/workers.ts', 'isSilent ? 0 : ', ''),
  bug('blame: place freed at once', 'store/jobs/queue.ts', 'clusterTimeMs + stopWithinMs', 'clusterTimeMs'),
  bug(
    'blame: chosen id forgotten with its result',
    'store/jobs/retention.ts',
    'isNamed && untilMs > now.clusterTimeMs',
    'false',
  ),
  bug(
    'blame: result deleted before it can be read',
    'store/jobs/retention.ts',
    'Math.max(keepMs, minResultMs)',
    'keepMs',
  ),
  bug('blame: wide characters counted as narrow', 'store/size.ts', 'Math.max(utf8Bytes, 2 * text.length)', 'utf8Bytes'),
  bug(
    'blame: one-time schedule runs again',
    'store/schedules.ts',
    'Math.max(timing.atMs - 1, ranMs)',
    'timing.atMs - 1',
  ),
].map((planted) => ({ ...planted, needsSessions: true }))
