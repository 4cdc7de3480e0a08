// The planted bugs of unique keys, groups, steps, children and the limits of queues. See planted-bugs.ts.

import { bug, type PlantedBug, withSessions } from './bug.ts'

export const jobBugs: readonly PlantedBug[] = withSessions([
  bug(
    'steps: worker gets no saved steps',
    'server/node/services/sessions/local-session.ts',
    'json: dataJson, details } = job',
    'json: dataJson } = job\nconst details = { ...job.details, meta: null }',
  ),
  bug('steps: not taken from the snapshot', 'server/store/snapshot-rows.ts', 'this.#meta.push([head, json])', 'void 0'),
  bug('steps: copy of a saved step accepted', 'server/store/jobs/editing.ts', 'lacksMeta !== undefined &&', 'false &&'),
  bug('steps: kept with new data', 'server/store/jobs/editing.ts', 'withoutSteps(meta, version)', 'details.meta'),
  bug('steps: sleeper stays in its group', 'server/store/jobs/attempts.ts', '{ ...details, isAway: true }', 'details'),

  bug(
    'children: parent resumes before the last one',
    'server/store/jobs/families.ts',
    'entry.open === 0',
    'entry.open <= 1',
  ),
  bug(
    'children: parent waits for a cancelled one',
    'server/store/jobs/families.ts',
    '=== true && isOpenOrShelved(job)',
    "=== true && (isOpenOrShelved(job) || job.state === 'cancelled')",
  ),
  bug(
    'children: added twice',
    'server/store/jobs/adding.ts',
    'queues.families.linkAt({ ...parent, family })',
    'undefined',
  ),
  bug(
    'children: result deleted early',
    'server/store/jobs/job-table.ts',
    'if (details.parent?.isPinned) return null',
    '',
  ),
  bug(
    'children: not cancelled with their parent',
    'server/store/jobs/cascades.ts',
    'cancels && !hasEnded(free)',
    'false',
  ),

  bug('signals: job starts before the last one', 'server/store/jobs/meta.ts', 'meta.signals > 0', 'meta.signals > 1'),
  bug(
    'signals: job stays out of its group',
    'server/store/jobs/life.ts',
    'undefined ? next : this.returnToGroup(next)',
    'undefined ? next : next',
  ),
  bug('signals: delay is forgotten', 'server/store/jobs/life.ts', 'this.#nowMs + delayMs', 'this.#nowMs'),

  bug(
    'unique: successor runs beside the holder',
    'server/store/jobs/unique-keys.ts',
    'return this.holderOf(key) !== undefined || ',
    'return ',
  ),
  bug(
    'unique: successor runs beside a cancelled handler',
    'server/store/jobs/unique-keys.ts',
    ' || this.#stopping.withKey(key) !== undefined',
    '',
  ),
  bug(
    'unique: add joins a job that has started',
    'server/store/jobs/adding.ts',
    'queue?.jobs.uniqueKeys.unstartedOf(unique)',
    '(queue?.jobs.uniqueKeys.unstartedOf(unique) ?? queue?.jobs.uniqueKeys.holderOf(unique))',
  ),
  bug(
    'unique: successor forgotten when the handler stops',
    'server/store/jobs/job-table.ts',
    'this.uniqueKeys.refresh(attempt.unique)',
    'void 0',
  ),

  bug(
    'groups: turn ignored',
    'server/store/jobs/groups.ts',
    '(next as Job).sequence, record?.turn ?? 0',
    '(next as Job).sequence',
  ),
  bug(
    'groups: turn not taken from the snapshot',
    'server/store/snapshot-rows.ts',
    'queue.jobs.groups.load(head)',
    'void 0',
  ),
  bug('groups: concurrency exceeded', 'server/store/jobs/groups.ts', '>= groupConcurrency', '> groupConcurrency'),
  bug('groups: rate exceeded', 'server/store/jobs/groups.ts', '>= groupRate.jobs', '> groupRate.jobs'),
  bug('groups: never woken from their rate', 'server/store/jobs/groups.ts', '(groupRate?.perMs ?? 1)', '3_600_000'),

  bug('room: maxWaiting exceeded', 'server/store/jobs/queue.ts', '+ count > maxWaiting', '> maxWaiting'),
  bug('room: maxBytes exceeded', 'server/store/jobs/queue.ts', '+ bytes <= maxBytes', '<= maxBytes'),
  bug('room: full queue stops an attempt', 'server/store/transactions.ts', "'number' || isOfAttempt ?", "'number' ?"),

  bug('takes: credit outlasts its entry', 'server/store/jobs/takes.ts', '(waits ? 0 : left)', '0'),
  bug('takes: credit is never used up', 'server/store/jobs/workers.ts', 'worker.credit--', 'void 0'),
  bug('takes: credit not taken from the snapshot', 'server/store/jobs/workers.ts', '(saved.credit ?? 0)', '0'),
  bug('takes: first take names all jobs', 'server/store/jobs/takes.ts', 'open?.shift()', 'void 0'),
  bug(
    'takes: timed pause ignored',
    'server/store/jobs/queue.ts',
    'Math.max(byRateMs, this.#pausedUntilMs)',
    'byRateMs',
  ),
  bug('takes: number forgotten with a snapshot', 'server/store/jobs/queue.ts', 'more.lastNumber ?? 0', '0'),
  bug(
    'takes: lock ends with its session',
    'server/store/jobs/attempts.ts',
    '(lockMs > 0 && !sessions.isOpen(session))',
    'false',
  ),
  bug('takes: front ignored', 'server/store/jobs/places.ts', '? -place : sequence', '? sequence : sequence'),
  bug('takes: trim keeps one job too many', 'server/store/jobs/trimming.ts', '>= surplus', '>= surplus - 1'),
])
