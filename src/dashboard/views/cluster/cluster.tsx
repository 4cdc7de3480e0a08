// The cluster: its members, this node, its store, and what has happened.

import { measuredDuration } from '../../../common/duration.ts'
import { roundedSize } from '../../../common/size.ts'
import { joinEqualProblems } from '../../../server/status/equal-problems.ts'
import type { Query } from '../../address.ts'
import { useAccess } from '../../node/access.ts'
import type { ShownStatus, ShownStore } from '../../node/answers.ts'
import { base } from '../../node/call.ts'
import { Badge, Card, type Fact, Facts, Title } from '../../parts/card.tsx'
import { Members } from '../../parts/members.tsx'
import { outageWords, Problems } from '../../parts/problems.tsx'
import { count, dateTime } from '../../words.ts'
import { ActivityPage } from './activity.tsx'
import { AuditPage } from './audit.tsx'

const maxParts = 5

/** These queues hold the largest parts of the store. */
export const largestQueues: Query = { queueOrder: 'size', queueLimit: String(maxParts) }

export function Cluster({ status, query }: { readonly status: ShownStatus; readonly query: Query }) {
  const { seesJobs } = useAccess()
  const { store } = status
  const outage = outageWords(status)
  return (
    <>
      <Title name="Cluster" badge={outage !== null && <Badge tone="critical">{outage}</Badge>}>
        <a href={`${base}readyz?verbose`}>readyz</a>
        {seesJobs && <a href={`${base}openapi.json`}>openapi.json</a>}
      </Title>
      <Problems problems={joinEqualProblems(status).filter(({ remedies }) => remedies === undefined)} />
      <Members status={status} showsAll={query.members === 'all'} />
      <div class="halves">
        <Card title="This node">
          <Facts facts={nodeFacts(status)} />
        </Card>
        <Card title="Store">
          <Facts facts={storeFacts(store)} />
        </Card>
      </div>
      <ActivityPage />
      {seesJobs && <AuditPage query={query} />}
    </>
  )
}

function nodeFacts(status: ShownStatus): readonly Fact[] {
  const index = (value: number) => <span class="index">{value}</span>
  return [
    ['Name', status.id],
    ['Role', status.role === 'learner' ? (status.members.find(({ self }) => self)?.role ?? status.role) : status.role],
    ['Leader', status.leader?.id ?? 'none'],
    ['Release', `${status.version}, cluster version ${status.clusterVersion}`],
    ['Runs for', measuredDuration(status.uptimeMs)],
    ['Proposals waiting', count(status.pendingProposals)],
    ['Term', index(status.term)],
    ['Committed index', index(status.commitIndex)],
    ['Index of the store', index(status.storeIndex)],
    ['Index of the application', status.application && index(status.application.appliedIndex)],
    [
      'Log',
      <span key="log">
        {index(status.firstIndex)} to {index(status.lastIndex)}
      </span>,
    ],
    ['Snapshot', status.snapshot === null ? 'none' : <span>through {index(status.snapshot.index)}</span>],
  ]
}

function storeFacts(store: ShownStore): readonly Fact[] {
  const { sizeBytes, maxBytes, locks, schedules, backups, comparison } = store
  const names: Readonly<Record<string, string>> = {
    keptIds: 'kept ids',
    keptData: 'kept data',
    groupStarts: 'starts of groups',
  }
  const ofQueues = store.queues.flatMap(({ name, bytes }) =>
    Object.entries(bytes).map(([kind, taken]) => [`${names[kind] ?? `${kind} jobs`} of ${name}`, taken] as const),
  )
  const largest = [...Object.entries(store.bytes), ...ofQueues]
    .filter(([, taken]) => taken > 0)
    .sort(([, a], [, b]) => b - a)
  return [
    ['Size', roundedSize(sizeBytes) + (maxBytes === null ? '' : ` of ${roundedSize(maxBytes)}`)],
    ...largest.slice(0, maxParts).map(([what, taken]): Fact => [`Size of ${what}`, roundedSize(taken)]),
    ['Keys', count(store.keys)],
    ['Sessions', count(store.sessions)],
    ['Locks', `${count(locks.held)} held, ${count(locks.awaited)} awaited`],
    [
      'Schedules',
      count(schedules.count) + (schedules.overdue === null ? '' : ` (${count(schedules.overdue.count)} overdue)`),
    ],
    ['Newest backup', backups && backupOf(backups.newest)],
    ['Restore', backups.newest && restoreOf(backups.earliestRestore)],
    ['Backups copied elsewhere', backups.copies && copiesOf(backups.copies)],
    [
      backups.lastFailure?.isCopy ? 'Last failed copy' : 'Last failed backup',
      backups.lastFailure && `${measuredDuration(backups.lastFailure.ageMs)} ago, on ${backups.lastFailure.member}`,
    ],
    ['Stores of the members', comparison && comparisonOf(comparison)],
  ]
}

function backupOf(newest: NonNullable<ShownStore['backups']>['newest']): string {
  if (newest === null) return 'none known'
  const lack = newest.isComplete ? '' : ', without the application'
  return `${measuredDuration(newest.ageMs)} ago, on ${newest.member}, ${roundedSize(newest.sizeBytes)}${lack}`
}

function copiesOf(copies: readonly { readonly member: string }[]): string {
  return copies.length === 0
    ? 'none reported'
    : `by ${copies
        .map(({ member }) => member)
        .sort()
        .join(', ')}`
}

function restoreOf(earliest: NonNullable<ShownStore['backups']>['earliestRestore']): string {
  if (!earliest) return 'only to a backup'
  const wholeSecondMs = Math.ceil(Date.parse(earliest.time) / 1000) * 1000
  return `to any time since ${dateTime(wholeSecondMs)}, with the backups of ${earliest.member}`
}

function comparisonOf({ difference, equalIndex }: NonNullable<ShownStore['comparison']>) {
  if (difference !== null) return <Badge tone="critical">differ at {difference.index}</Badge>
  return equalIndex === null ? (
    'not compared yet'
  ) : (
    <span>
      equal at <span class="index">{equalIndex}</span>
    </span>
  )
}
