// The answer of `status` and `why` as text: whether writes succeed, what is wrong, the queues, the members, and this
// node.

import { shortDuration } from '../../common/duration.ts'
import { pushAll } from '../../common/lists.ts'
import { packageDirectory } from '../../common/package.ts'
import { manualEntry } from '../../common/problem-names.ts'
import { roundedSize } from '../../common/size.ts'
import { plural, some } from '../../common/words.ts'
import type { Member, Status } from '../../js/client/client.ts'
import { joinEqualProblems } from '../../server/status/equal-problems.ts'
import {
  applicationState,
  isLost,
  isNoticeable,
  listenerPosition,
  listenerState,
  membersWithProblem,
} from '../../server/status/member-state.ts'
import { openFailuresOf } from '../../server/status/open-failures.ts'
import { outageOf } from '../../server/status/outage.ts'
import { hasUnreadMessages } from '../../server/status/unread-messages.ts'
import { columns, printable } from '../terminal.ts'
import { comparisonOf, oldRulesOf, versionsDiffer } from './instances.ts'
import { byZone, fewMembers, inOrder, lagNote } from './member-table.ts'

/** The size of the smallest usual terminal. */
const screen = { columns: 80, lines: 24 }
/** Width of the severity in front of each problem. */
const margin = 10
const maxQueues = { status: 5, why: 30 }
const maxParts = 10
/** Most rows in the member table of each command. Voters and this node get a row even beyond this limit. */
const maxMembers = { status: 8, why: 60 }

type Queue = NonNullable<Status['store']>['queues'][number]

/**
 * Returns the text of `status`, which fits 80 by 24 characters with up to seven voters. Problems, queues and members
 * that do not fit are only counted.
 */
export function statusScreen(status: Status, nowMs: number): string {
  const queues = status.store.queues
  const problems = joinEqualProblems(status)
  const worstLines = problems[0] === undefined ? 0 : problemLines(problems[0], nowMs).length
  const instances = instanceFacts(status)
  const rest = [...instances, ...storeFacts(status), ...backupFacts(status).slice(0, 1), ...restoreFacts(status)]
  if (status.members.length + instances.length < fewMembers) pushAll(rest, copyFacts(status))
  const first = [...nodeFacts(status), ...preferenceFacts(status).slice(0, 1)]
  const belowWith = (indexes: Facts, maxRows = maxMembers.status) => [
    '',
    ...memberReports(status, maxRows, nowMs),
    '',
    ...columns([...first, ...indexes, ...rest]),
  ]
  // Four lines are reserved: two above the problems, one that points to `why`, and the prompt of the shell.
  const roomAbove = (lines: readonly string[]) => screen.lines - lines.length - 4
  // The text below the problems has two variants, and only `whole` shows the log indexes. `short` leaves room for
  // queues, many members or a long problem. The command `why` always shows the indexes.
  const whole = belowWith(logFacts(status))
  const isCrowded = queues.length > 0 || status.members.length + instances.length > fewMembers
  // Of many members, fewer get a row if the worst problem needs their lines.
  const lacking = status.members.length > maxMembers.status ? Math.max(worstLines - roomAbove(belowWith([])), 0) : 0
  const short = belowWith(isCrowded ? [] : [['Application', applicationOf(status)]], maxMembers.status - lacking)
  const below = isCrowded || roomAbove(whole) < worstLines ? short : whole
  let room = roomAbove(below)
  const roomForQueues = room - worstLines
  // The table has an empty line, a heading, and a line that counts the rest.
  const rows = queues.length <= roomForQueues - 2 ? queues.length : Math.max(roomForQueues - 3, 0)
  const table = queueLines(queues, Math.min(rows, maxQueues.status))
  room -= table.length
  const shown: string[] = []
  let hidden = 0
  for (const [at, problem] of problems.entries()) {
    const lines = problemLines(problem, nowMs)
    room -= lines.length
    if (room >= 0 || at === 0) pushAll(shown, lines)
    else hidden++
  }
  if (hidden > 0) shown.push(`${' '.repeat(margin)}and ${hidden} more: run \`raft-sidecar why\``)
  else if (shown.length > 0 && room >= 0)
    shown.push(`${' '.repeat(margin)}For details and the manual, run \`raft-sidecar why\`.`)
  return text([
    headline(status),
    '',
    ...(shown.length > 0 ? shown : wrapped(status.diagnosis, screen.columns)),
    ...table,
    ...below,
  ])
}

/** Returns the text of `raft-sidecar why`: every problem in full, the lines of `evidence`, and the node's details. */
export function whyScreen(status: Status, nowMs: number, evidence: readonly string[] = []): string {
  // After a restore, every listener has the same long warning.
  const problems = joinEqualProblems(status, ({ name }) => name.startsWith('listener-')).flatMap((problem) => [
    '',
    ...problemLines(problem, nowMs),
    `${' '.repeat(margin)}See ${packageDirectory}/${manualEntry(problem.name)}`,
  ])
  const facts = [
    ...nodeFacts(status),
    ...preferenceFacts(status),
    ...logFacts(status),
    ...instanceFacts(status),
    ...storeFacts(status),
    ...backupFacts(status),
    ...restoreFacts(status),
    ...copyFacts(status),
    ...roomFacts(status),
    ['Durable', `through entry ${status.durableIndex} of ${status.lastIndex}`],
    ['Store', `has applied ${status.storeIndex} of ${status.commitIndex} committed entries`],
    ['Waiting', plural(status.pendingProposals, 'proposal')],
  ]
  const found = problems.length > 0 ? problems : ['', status.diagnosis]
  const table = queueLines(status.store.queues, maxQueues.why)
  return text([
    headline(status),
    ...found,
    ...evidence,
    ...table,
    '',
    ...memberReports(status, maxMembers.why, nowMs),
    '',
    ...columns(facts),
  ])
}

/** Joins lines into one text that is safe to print on a terminal. */
function text(lines: readonly string[]): string {
  return printable(`${lines.join('\n')}\n`)
}

/**
 * Whether writes fail or a problem is critical. A broken part of the status also counts, because it may hide a critical
 * problem.
 */
export function isCritical({ acceptsWrites, problems }: Status): boolean {
  const isIncomplete = problems.some(({ parts }) => parts?.some((part) => part.startsWith('status')))
  return !acceptsWrites || isIncomplete || problems.some(({ severity }) => severity === 'critical')
}

/** Returns the first line of the status, which says whether the cluster accepts writes. */
function headline(status: Status): string {
  const { cluster, id, problems, store } = status
  const outage = outageOf(status)
  if (outage === 'writes') return `Writes to cluster ${cluster} through ${id} fail.`
  if (outage === 'commands') return `Commands to cluster ${cluster} through ${id} get no result.`
  const areAllStuck = status.members.length > 1 && status.members.every(({ report }) => report?.listener?.isStuck)
  if (outage === 'delivered')
    return `Calls to cluster ${cluster} with wait=delivered fail on ${areAllStuck ? 'every node' : id}.`
  if (store.isBeyondReserve) return `Cluster ${cluster} accepts no new keys or jobs, and no outcomes that need room.`
  const isFull = problems.some(({ name }) => name === 'store-full')
  return isFull ? `Cluster ${cluster} accepts no new keys or jobs.` : `Cluster ${cluster} accepts writes.`
}

function problemLines({ severity, since, what, next }: Status['problems'][number], nowMs: number): readonly string[] {
  const sentences = [what, ...(next === null ? [] : [next]), `(For ${durationSince(since, nowMs)}.)`]
  const [first = '', ...rest] = wrapped(sentences.join(' '), screen.columns - margin)
  return [severity.toUpperCase().padEnd(margin) + first, ...rest.map((line) => ' '.repeat(margin) + line)]
}

/**
 * Wraps a sentence to `width` columns, without splitting a command in backticks. A word or command that is too long
 * gets a line of its own.
 */
function wrapped(sentence: string, width: number): readonly string[] {
  const lines: string[] = []
  let line = ''
  for (const word of sentence.match(/(?:`[^`]*`|\S)+/g) ?? []) {
    if (line !== '' && line.length + 1 + word.length > width) {
      lines.push(line)
      line = word
    } else line = line === '' ? word : `${line} ${word}`
  }
  return [...lines, line]
}

/** Returns a table of the first `maxRows` queues. The node lists the queues that need attention first. */
function queueLines(queues: readonly Queue[], maxRows: number): readonly string[] {
  const ifBlocked = <Cell>(cell: Cell) => (queues.some(({ blocked }) => blocked) ? [cell] : [])
  const rows = queues.slice(0, maxRows).map((queue) => {
    const { name, waiting, oldestWaitingMs, delayed, running, blocked, failed, workers } = queue
    const oldest = oldestWaitingMs === null ? '-' : shortDuration(oldestWaitingMs)
    return [name, queueState(queue), waiting, oldest, delayed, running, ...ifBlocked(blocked), failed, workers].map(
      String,
    )
  })
  const heading = [
    'QUEUE',
    'STATE',
    'WAITING',
    'OLDEST',
    'DELAYED',
    'RUNNING',
    ...ifBlocked('BLOCKED'),
    'FAILED',
    'WORKERS',
  ]
  const table = rows.length === 0 ? [] : ['', ...columns([heading, ...rows])]
  if (rows.length === queues.length) return table
  return [...table, `${plural(queues.length - rows.length, 'queue')} not shown: run \`raft-sidecar queues\``]
}

function queueState(queue: Queue): string {
  const { isStuck, waitReason, hasBlockedGroup, isFailing, paused, fullAt, childrenStuckIn } = queue
  const reason = paused ? 'paused' : (waitReason?.replace('-', ' ') ?? 'ok')
  if (isStuck) return reason.toUpperCase()
  if (waitReason === 'being-deleted') return reason
  if (waitReason === 'no-room' || queue.refusedAttempts) return 'NO ROOM'
  if (fullAt) return 'FULL'
  if (queue.held) return 'HELD JOBS'
  if (hasUnreadMessages(queue)) return 'UNREAD MESSAGES'
  if (childrenStuckIn) return 'CHILDREN STUCK'
  if (hasBlockedGroup) return 'GROUP FAILING'
  if (isFailing) return 'JOBS FAIL'
  return openFailuresOf(queue) > 0 ? 'FAILED JOBS' : reason
}

/**
 * Returns the table of members, with what each reports about itself. In a large cluster, healthy and lost non-voters
 * are only counted.
 */
function memberReports(status: Status, maxRows: number, nowMs: number): readonly string[] {
  const { members } = status
  const named = membersWithProblem(status)
  const isFixed = ({ role, self }: Member) => role === 'voter' || self || members.length <= fewMembers
  const fixed = inOrder(members).filter(isFixed)
  const rest = members.filter((member) => !isFixed(member))
  const lost = rest.filter(isLost)
  const joining = rest.filter((member) => member.role === 'joining' && !named.has(member.id))
  const well = rest.filter((member) => member.role !== 'joining' && !named.has(member.id))
  const ill = rest.filter((member) => named.has(member.id) && !isLost(member))
  const room = Math.max(maxRows - fixed.length, 0)
  const shown = [...fixed, ...ill.slice(0, room)]
  const rows = shown.map((member) => [member.id, ...reportOf(member, status, nowMs)])
  const table = columns([['MEMBER', 'ROLE', 'FOR', 'LOG LACKS', 'FREE DISK', 'APP', 'RELEASE', 'NODE.JS'], ...rows])
  if (rest.length === 0) return table
  const counts = [
    [ill.length - room, 'more with a problem'],
    [lost.length, 'lost'],
    [joining.length, 'joining'],
  ] as const
  const others = counts.filter(([count]) => count > 0).map(([count, what]) => `${count} ${what}`)
  return [
    ...table,
    ...(well.length === 0
      ? []
      : [`${well.length} without a vote ${well.length === 1 ? 'is' : 'are'} well${byZone(well)}`]),
    `${others.length === 0 ? '' : `${others.join(', ')}. `}To see all: \`raft-sidecar members --all\``,
  ]
}

/** Returns the cells of a member's row in the member table, after its name. */
function reportOf(member: Member, status: Status, nowMs: number): readonly string[] {
  const { leader, role, since, refusal, reachable, lag, lagMs, snapshotPercent, report } = member
  const unknown = ['-', '-', '-', '-', '-']
  if (refusal !== null) return ['REFUSED', '-', ...unknown]
  if (!reachable)
    return [isLost(member) ? 'LOST' : 'UNREACHABLE', since === null ? '-' : durationSince(since, nowMs), ...unknown]
  const name = report?.isLeaving ? 'leaving' : leader ? 'leader' : role === 'voter' ? 'follower' : role
  if (report === null) return [name, '-', ...unknown]
  const missing = lag === null ? '-' : isNoticeable(lagMs) ? plural(lag, 'entry', 'entries') : 'nothing'
  const state = report.listener
    ? listenerCell(listenerState(member.id, report.listener, status), report.listener.lagMs)
    : stateText(applicationState(member, status), report.application?.lagMs ?? null)
  const version = report.instance?.knownVersion ?? null
  return [
    name,
    shortDuration(report.roleMs),
    snapshotPercent === null ? missing : `${100 - snapshotPercent} % of snapshot`,
    freeDisk(report.disk),
    version !== null && versionsDiffer(status) ? `${state}, v${version}` : state,
    report.version,
    report.runtime ?? '-',
  ]
}

function listenerCell(state: ReturnType<typeof listenerState>, lagMs: number | null): string {
  // Leave out the word "listener" before "not called yet", because the row would be wider than the screen.
  return state === 'not called yet' ? state : `listener ${stateText(state, lagMs)}`
}

/** Returns the cell FREE DISK of the member table: the free space, or the disk's fault. */
function freeDisk({ isFull, isStalled, room, lostFile }: Status['disk']): string {
  if (lostFile) return 'FILE LOST'
  if (isFull) return 'FULL'
  if (isStalled) return 'NO ANSWER'
  return room === null ? '-' : roundedSize(room.freeBytes)
}

function stateText(state: ReturnType<typeof applicationState | typeof listenerState>, lagMs: number | null): string {
  if (state === 'behind') return `${shortDuration(lagMs ?? 0)} behind`
  return state === 'ok' || state === 'none' || state === 'catches up' || state === 'not called yet'
    ? state
    : state.toUpperCase()
}

type Facts = readonly (readonly string[])[]

/** Returns the status rows about the cluster, this node and the leader. */
function nodeFacts(status: Status): Facts {
  const { leader, cluster, clusterVersion, id, role, uptimeMs, version } = status
  // `status.role` is `learner` for every node without a vote. The member list has the exact role, such as `standby`.
  const own = role === 'learner' ? status.members.find(({ self }) => self)?.role : undefined
  const led = leader === null ? 'none' : `${leader.id}${leader.appUrl === null ? '' : `, ${leader.appUrl}`}`
  const equalIndex = status.store.comparison.equalIndex
  const equal = equalIndex === null ? '' : `, stores last found equal at entry ${equalIndex}`
  return [
    ['Cluster', `${cluster}, version ${clusterVersion}${equal}`],
    ['Node', `${id}, ${own ?? role}, up ${shortDuration(uptimeMs)}, release ${version}`],
    ['Leader', `${led} (term ${status.term})`],
  ]
}

/** Returns a status row for each member that has a higher LEADER_PRIORITY than the leader. */
function preferenceFacts({ members }: Status): Facts {
  const passedOver = members.find(({ leader }) => leader)?.report?.passedOver ?? []
  return passedOver.map(({ id, reason }) => ['Preferred', `${id} does not lead: ${reason}`])
}

/** Returns the status rows about the log, the application's progress and the snapshot. */
function logFacts(status: Status): Facts {
  const range = status.lastIndex < status.firstIndex ? 'empty' : `${status.firstIndex} to ${status.lastIndex}`
  return [
    ['Log', `${range}, committed through ${status.commitIndex}`],
    ['Application', applicationOf(status)],
    ['Snapshot', snapshotOf(status)],
  ]
}

/** Returns the status rows about the application's instances. Empty for a node without an application. */
function instanceFacts(status: Status): Facts {
  const { machine } = status
  if (machine === undefined) return []
  const { version, oldRules } = machine
  const facts: Facts = [['Instances', `app version ${version}; ${comparisonOf(status, machine)}`]]
  return oldRules === undefined ? facts : [...facts, ['Old rules', oldRulesOf(version, oldRules)]]
}

function storeFacts({ store }: Status): Facts {
  const { keys, sizeBytes, maxBytes, schedules, sessions, locks } = store
  const used = roundedSize(sizeBytes) + (maxBytes === null ? '' : ` of ${roundedSize(maxBytes)}`)
  const data = ['Data', `${used}, ${plural(keys, 'key')}, ${plural(schedules.count, 'schedule')}`]
  if (sessions === 0) return [data]
  return [data, ['Sessions', `${sessions}, with ${plural(locks.held, 'lock')} held and ${locks.awaited} awaited`]]
}

/**
 * Returns the status rows about backups: a summary, and then the reason of the last failure. Empty if no backup was
 * reported.
 */
function backupFacts({ store }: Status): Facts {
  const { newest, lastFailure, failing } = store.backups
  const ago = ({ ageMs, member }: { readonly ageMs: number; readonly member: string }) =>
    `${shortDuration(ageMs)} ago on ${member}`
  const good = newest && `${ago(newest)}, ${roundedSize(newest.sizeBytes)}${newest.isComplete ? '' : ', incomplete'}`
  // A later success ends a failure, unless the regular backups or the copies of a machine still fail.
  const isOver = newest !== null && lastFailure !== null && newest.ageMs <= lastFailure.ageMs
  const failure = (isOver ? null : lastFailure) ?? failing[0]
  if (failure === undefined) return good === null ? [] : [['Backup', good]]
  return [
    ['Backup', `${good ?? 'none'}; ${failure.isCopy ? 'a copy' : 'one'} failed ${ago(failure)}`],
    ['', printable(failure.reason)],
  ]
}

/** Returns the status row that says how far back a restore can go. Empty without regular backups. */
function restoreFacts({ id, store }: Status): Facts {
  const { earliestRestore: earliest, maxAgeMs } = store.backups
  if (maxAgeMs === null) return []
  if (earliest === null) return [['Restore', 'only to a backup, until the next regular one is taken']]
  return [
    [
      'Restore',
      `to any time since ${earliest.time}${earliest.member === id ? '' : `, with the backups of ${earliest.member}`}`,
    ],
  ]
}

/**
 * Returns the status row that says which machines copy their backups elsewhere. The cluster knows only of reported
 * copies.
 */
function copyFacts({ store, members }: Status): Facts {
  const { copies, failing } = store.backups
  if (copies === null) return []
  const lacking = members.map(({ id }) => id).filter((id) => !copies.some(({ member }) => member === id))
  const failed = failing.find(({ isCopy }) => isCopy)
  if (failed !== undefined) return [['Copies', `the last copy of ${failed.member} has failed`]]
  if (lacking.length === 0) return [['Copies', 'every machine copies its backups elsewhere']]
  if (lacking.length === members.length) return [['Copies', 'no machine reports that it copies its backups elsewhere']]
  return [['Copies', `no copy of the backups is reported by ${some(lacking, 3)}`]]
}

/** The largest parts of the store. */
function roomFacts({ store }: Status): Facts {
  const ofQueues = store.queues.flatMap(({ name, keptIds, bytes }) =>
    Object.entries(bytes).map(([kind, taken]) => {
      const kept = {
        keptIds: plural(keptIds, 'kept id'),
        keptData: 'kept data',
        groupStarts: 'starts of groups',
      }[kind]
      return [`${kept ?? `${kind} jobs`} of ${name}`, taken] as const
    }),
  )
  return [...Object.entries(store.bytes), ...ofQueues]
    .filter(([, taken]) => taken > 0)
    .sort(([, a], [, b]) => b - a)
    .slice(0, maxParts)
    .map(([what, taken], at) => [at === 0 ? 'Room' : '', `${roundedSize(taken)} for ${what}`])
}

/** Describes how far this node's application or listener has applied the log. */
function applicationOf(status: Status): string {
  const { id, application, listener, commitIndex } = status
  if (listener !== undefined) {
    const position = listenerPosition(listener)
    const place = position === null ? 'position unknown' : `at position ${position}`
    return `a listener, ${stateText(listenerState(id, listener, status), listener.lagMs)}, ${place}`
  }
  if (application === null) return 'none'
  const { appliedIndex, lagMs } = application
  return `has applied everything through ${appliedIndex}${appliedIndex >= commitIndex ? '' : lagNote(lagMs)}`
}

/** Describes the node's latest snapshot for a status row. */
function snapshotOf({ snapshot }: Status): string {
  return snapshot === null ? 'none' : `through entry ${snapshot.index}, ${snapshot.sizeBytes} bytes`
}

function durationSince(time: string, nowMs: number): string {
  return shortDuration(nowMs - Date.parse(time))
}
