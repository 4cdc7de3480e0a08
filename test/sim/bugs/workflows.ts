// The planted bugs of waits, messages, the outcomes of children, `expires`, `onFailure` and `onUnread`.
// See planted-bugs.ts.

import { bug, inStoreTest, type PlantedBug, withWorkflows } from './bug.ts'

const waits = 'server/store/jobs/waits.ts'
const messages = 'server/store/jobs/messages.ts'
const meta = 'server/store/jobs/meta.ts'
const expiry = 'server/store/jobs/expiry.ts'
const shelving = 'server/store/jobs/shelving.ts'
const unseen = 'server/store/jobs/unseen.ts'
const onFailure = 'server/store/jobs/on-failure.ts'

export const workflowBugs: readonly PlantedBug[] = withWorkflows([
  ...inStoreTest('waits', 'a job wakes for its earliest wait', [
    bug('waits: time begins again with each attempt', waits, 'if (!open.has(keyOf(asked))) open.set', 'open.set'),
    bug('waits: job wakes for the last one', waits, 'waits.open[0]?.untilMs', 'waits.open.at(-1)?.untilMs'),
  ]),
  ...inStoreTest('waits', 'waits that are over when a worker returns', [
    bug('waits: outcomes share a number', waits, 'first + at, meta', 'first, meta'),
  ]),
  ...inStoreTest('waits', 'new data ends the waits and deletes the records', [
    bug('waits: steps deleted in spite of keepSteps', 'server/store/commands/transaction.ts', ' && !keepsSteps', ''),
  ]),
  bug('steps: new data deletes them unasked', 'server/store/jobs/editing.ts', 'meta.records > 0', 'false'),
  ...inStoreTest('new-data', 'a job with children', [
    bug(
      'steps: new data cancels children unasked',
      'server/store/jobs/editing.ts',
      'families.countIn(family) > 0',
      'false',
    ),
  ]),
  ...inStoreTest('waits', 'a retry runs the failed step again', [
    bug('waits: retry keeps the failed step', meta, 'prefixes.failure + step, ', ''),
  ]),

  ...inStoreTest('waits', 'survives new data, and ends its wait at once', [
    bug('messages: early one does not end its wait', waits, 'withEarlyMessage(asked, meta, order)', 'asked'),
    bug(
      'messages: repeat replaces the first',
      messages,
      "if (entries?.has(prefixes.message + name)) return 'duplicate'",
      '',
    ),
    bug('messages: lost with new data', meta, 'prefix !== prefixes.message && ', ''),
  ]),
  ...inStoreTest('waits', 'a signal that is set on a running job', [
    bug('messages: job is not woken', messages, 'ended.size === 0 ? undefined : wakeMsOf(details)', 'undefined'),
  ]),
  ...inStoreTest('waits', 'a message at or after the deadline is late', [
    bug('messages: accepted after the deadline', messages, '> queue.store.now.timestampMs', '> 0'),
  ]),
  ...inStoreTest('waits', 'a message survives an add with replace', [
    bug('messages: lost with replace', meta, ' || name.startsWith(prefixes.message)', ''),
  ]),

  bug(
    'unread: message of a done job is not reported',
    'server/store/jobs/life.ts',
    "#close('succeed'",
    "#move('succeed'",
  ),
  bug(
    'unread: message is dropped without onUnread',
    'server/store/jobs/unread.ts',
    'version >= since.unreadQueue ? defaultTarget : null',
    'version < 0 ? defaultTarget : null',
  ),
  bug('unread: winner of waitForAny is also reported', 'server/store/jobs/inbox.ts', 'winners.has(name) || ', ''),
  ...inStoreTest('wait-for-any', 'the message that is earlier in the log wins', [
    bug('messages: first in the list wins', waits, '.sort(order)[0]', '[0]'),
  ]),

  ...inStoreTest('waits', 'the outcomes of children are fixed', [
    bug(
      'outcomes: parent sees a later change of a child',
      'server/store/jobs/fixed-outcomes.ts',
      '!isFixed(parent, place.step)',
      'true',
    ),
  ]),

  ...inStoreTest('expiry', 'a job expires by its own time', [
    bug('expires: job starts after its time', expiry, 'job.atMs + expiresMs\n', 'job.atMs + 2 * expiresMs\n'),
  ]),
  ...inStoreTest('expiry', 'a job that has had a start never expires', [
    bug('expires: job expires after a start', expiry, 'null || hasStarted(job) ? never', 'null ? never'),
  ]),

  ...inStoreTest('holds', 'starting over deletes the pin', [
    bug('holds: pin survives starting over', 'server/store/jobs/meta.ts', ', prefixes.pin])', '])'),
  ]),
  ...inStoreTest('holds', 'each old worker gives back only one job', [
    bug('holds: job returns to an old worker after a wait', 'server/store/jobs/assignment.ts', 'Number(isTooOld)', '0'),
  ]),

  ...inStoreTest('unseen', 'reports its last message once', [
    bug('unseen: message of a held job is lost', unseen, 'holds ? details', 'false ? details'),
    bug('unseen: a deployment loses the message', unseen, " || outcome === 'released'", ''),
    bug('unseen: starting over marks it as read', 'server/store/jobs/editing.ts', ': details.unseen', ': undefined'),
  ]),
  ...inStoreTest('unseen', 'reports nothing', [
    bug('unseen: reported after a saved step', unseen, 'savesStep(patch)', 'false'),
    bug('unseen: reported after its handler has failed', unseen, ': asSeen(details)\n}', ': details\n}'),
  ]),

  ...inStoreTest('slow/shelving', 'no child starts after its parent has failed', [
    bug('shelving: children run beside the failure job', shelving, 'addsFailureJob || ', ''),
    bug('shelving: child starts before the pass', 'server/store/jobs/queue.ts', "if (cascade === 'shelve') return", ''),
  ]),
  ...inStoreTest('slow/shelving', 'a failed child takes its descendants with it', [
    bug('shelving: children of a failed child run on', shelving, ' || job.details.parent?.isPinned === true', ''),
    bug('shelving: grandchildren run on', shelving, 'isShelved(job) || ', ''),
  ]),
  ...inStoreTest('slow/shelving', 'a retry continues each child where it was', [
    bug('shelving: retry continues no child', shelving, 'shelvedIn(family.number) > 0', 'shelvedIn(family.number) < 0'),
    bug('shelving: attempt is spent', 'server/store/jobs/life.ts', 'job.runs.attempts - 1', 'job.runs.attempts'),
  ]),
  ...inStoreTest('slow/shelving', 'a retry in the middle of the shelving', [
    bug('shelving: early retry leaves children behind', shelving, "'shelve-and-continue'", "'continue'"),
  ]),
  ...inStoreTest('slow/shelving', 'the message of a shelved child waits for a retry', [
    bug(
      'shelving: message of a deleted child is lost',
      'server/store/jobs/unread.ts',
      'isOpenOrShelved(job) ||',
      "(job.state !== 'done' && job.state !== 'cancelled') ||",
    ),
  ]),

  ...inStoreTest('slow/on-failure', 'adds one job in the same entry', [
    bug(
      'onFailure: no job after a lost worker or a time-out',
      'server/store/jobs/queues.ts',
      "transition === 'fail'",
      "transition === 'fail' && next?.runs.history.at(-1)?.outcome === 'failed'",
    ),
  ]),
  ...inStoreTest('slow/on-failure', 'only a failure for good adds a job', [
    bug(
      'onFailure: job for every failed attempt',
      'server/store/jobs/queues.ts',
      "transition === 'fail'",
      "transition === 'fail' || transition === 'tryAgain'",
    ),
  ]),
  ...inStoreTest('slow/on-failure', 'the added job adds no other', [
    bug('onFailure: added job has one itself', onFailure, '{ onFailure: null }', '{}'),
  ]),
  ...inStoreTest('slow/on-failure', 'no limit refuses the added job', [
    bug('onFailure: data fills a full store', onFailure, 'if (!store.hasRoom(', 'if (false && !store.hasRoom('),
  ]),
])
