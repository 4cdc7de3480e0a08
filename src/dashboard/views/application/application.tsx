// The application: its instances or listeners, what they reject or disagree on, the deliveries, and the commands.

import { measuredDuration } from '../../../common/duration.ts'
import { joinEqualProblems } from '../../../server/status/equal-problems.ts'
import type { Query } from '../../address.ts'
import { useAccess } from '../../node/access.ts'
import type { ShownMember, ShownStatus } from '../../node/answers.ts'
import { Badge, Card, Facts, Title } from '../../parts/card.tsx'
import { applicationOf } from '../../parts/members.tsx'
import { isAboutApplication, Problems } from '../../parts/problems.tsx'
import { Table } from '../../parts/table.tsx'
import { capital, count, shortCount } from '../../words.ts'
import { useCommandRate } from './command-rate.ts'
import { RecentCommands, RejectedCommands } from './commands.tsx'
import { DeliveryList } from './deliveries.tsx'
import { Differences } from './differences.tsx'
import { ListenerList } from './listeners.tsx'

export function hasApplication(status: ShownStatus): boolean {
  return hasHooks(status) || hasListeners(status)
}

export function hasDeliveries({ application, listener }: ShownStatus): boolean {
  return application !== null || listener !== undefined
}

function hasListeners({ listener, members }: ShownStatus): boolean {
  return listener !== undefined || members.some(({ report }) => report?.listener)
}

function hasHooks({ application, members }: ShownStatus): boolean {
  return application !== null || members.some(({ report }) => report?.application)
}

export function ApplicationPage({ status, query }: { readonly status: ShownStatus; readonly query: Query }) {
  const { seesJobs } = useAccess()
  const delivers = hasDeliveries(status)
  const rate = useCommandRate(delivers)
  const { machine } = status
  const isHeldBack = machine !== undefined && machine.newestVersion > machine.version
  return (
    <>
      <Title name="Application" />
      <Problems problems={joinEqualProblems(status).filter(isAboutApplication)} isInApplication />
      <RejectedCommands status={status} />
      <Differences status={status} />
      {delivers && (
        <Facts
          kind="figures"
          facts={[
            ['Version in force', machine?.version],
            ['Waiting version', isHeldBack && machine.newestVersion],
            ['Commands per second', rate === null ? '–' : shortCount(rate)],
          ]}
        />
      )}
      {hasListeners(status) && <ListenerList status={status} members={ranked(status)} />}
      {hasHooks(status) && <Instances status={status} />}
      <Repairs repairs={machine?.repairs ?? []} />
      {seesJobs && delivers && <DeliveryList status={status} query={query} />}
      {seesJobs && <RecentCommands status={status} view="application" query={query} />}
    </>
  )
}

function ranked(status: ShownStatus): readonly ShownMember[] {
  const named = new Set(
    status.problems.filter(isAboutApplication).flatMap(({ member, others = [] }) => [member, ...others]),
  )
  const rank = ({ id, self, role }: ShownMember) => (role === 'voter' ? 0 : self || named.has(id) ? 1 : 2)
  return status.members.toSorted((a, b) => rank(a) - rank(b))
}

function Instances({ status }: { readonly status: ShownStatus }) {
  const unknown = <span class="zero">–</span>
  return (
    <Card title="Instances">
      <Table
        label="Instances"
        rows={ranked(status)}
        keyOf={({ id }) => id}
        columns={[
          {
            name: 'Member',
            kind: 'main',
            cell: ({ id, self, report }) => (
              <div class="named">
                <strong>{id}</strong>
                <small>
                  {[self && 'this node', report?.instance?.machine?.deterministic && 'deterministic']
                    .filter(Boolean)
                    .join(' · ')}
                </small>
              </div>
            ),
          },
          {
            name: 'State',
            cell: (member) =>
              member.reachable && member.report ? (
                applicationOf(member, status)
              ) : (
                <Badge tone="warning">does not report</Badge>
              ),
          },
          { name: 'Results', cell: (member) => comparisonOf(member, status) ?? unknown },
          { name: 'Version', kind: 'number', cell: ({ report }) => report?.instance?.knownVersion ?? unknown },
          {
            name: 'Position',
            kind: 'number',
            cell: ({ report }) =>
              report?.application ? <span class="index">{report.application.appliedIndex}</span> : unknown,
          },
          { name: 'Lag', kind: 'number', cell: (member) => lagOf(member, status) ?? unknown },
        ]}
      />
    </Card>
  )
}

/** The position in a report is up to a second old, so only the reported lag says whether an instance is behind. */
function lagOf({ report, reachable }: ShownMember, { commitIndex }: ShownStatus): string | null {
  const { appliedIndex = 0, lagMs = null } = report?.application ?? {}
  if (lagMs === null || !reachable) return null
  if (appliedIndex >= commitIndex) return 'none'
  return lagMs < 1000 ? 'under 1 s' : `${measuredDuration(lagMs)}, ${count(commitIndex - appliedIndex)} entries`
}

function comparisonOf({ id, report }: ShownMember, { machine }: ShownStatus): string | null {
  const instance = report?.instance
  if (instance === undefined || machine === undefined) return null
  const finding = machine.findings.find(({ member }) => member === id)
  if (finding?.copiedFrom !== undefined) return `copy of ${finding.copiedFrom}`
  if (finding?.by === 'digests') return `state differs at ${finding.index}`
  const differing = finding ?? instance.pastDifference
  if (!differing && instance.digestDiffersAt) return `replay changed the digest at ${instance.digestDiffersAt}`
  if (differing !== null) return `differ at ${differing.index}`
  return {
    on: instance.sharedIndex === 0 ? 'not compared yet' : `compared through ${instance.sharedIndex}`,
    'no-results': 'none since its node started',
    'only-null': 'not compared: all are null',
    off: 'not compared: turned off',
    failed: 'not compared after a bug',
    skipped: 'not compared: it has applied a skipped command',
  }[instance.comparison]
}

function Repairs({ repairs }: { readonly repairs: NonNullable<ShownStatus['machine']>['repairs'] }) {
  if (repairs.length === 0) return null
  const tones = { running: 'running', done: 'good', failed: 'critical' }
  return (
    <Card title="Repairs" aside="The newest of each member">
      <Table
        label="Repairs"
        rows={repairs.toSorted((a, b) => b.index - a.index)}
        keyOf={({ member }) => member}
        columns={[
          {
            name: 'Repair',
            kind: 'main',
            cell: ({ member, from, state, detail }) => (
              <div class="named">
                <strong>
                  {member} from {from}
                </strong>
                <small>{state === 'done' ? `The replaced state is in ${detail}` : capital(detail ?? '')}</small>
              </div>
            ),
          },
          { name: 'State', cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
          { name: 'Entry', kind: 'number', cell: ({ index }) => index },
        ]}
      />
    </Card>
  )
}
