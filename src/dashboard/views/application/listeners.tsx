// The listener of each member: how far it is, and what it has last answered.

import { measuredDuration } from '../../../common/duration.ts'
import { listenerPosition } from '../../../server/status/member-state.ts'
import type { ShownMember, ShownStatus } from '../../node/answers.ts'
import { Badge, Card } from '../../parts/card.tsx'
import { listenerOf } from '../../parts/members.tsx'
import { Table } from '../../parts/table.tsx'

export function ListenerList({
  status,
  members,
}: {
  readonly status: ShownStatus
  readonly members: readonly ShownMember[]
}) {
  const unknown = <span class="zero">–</span>
  return (
    <Card title="Listeners">
      <Table
        label="Listeners"
        rows={members}
        keyOf={({ id }) => id}
        columns={[
          {
            name: 'Member',
            kind: 'main',
            cell: ({ id, self }) => (
              <div class="named">
                <strong>{id}</strong>
                {self && <small>this node</small>}
              </div>
            ),
          },
          {
            name: 'State',
            cell: (member) =>
              member.reachable && member.report ? (
                listenerOf(member, status)
              ) : (
                <Badge tone="warning">does not report</Badge>
              ),
          },
          {
            name: 'Position',
            kind: 'number',
            cell: ({ report }) => (report?.listener && listenerPosition(report.listener)) ?? unknown,
          },
          { name: 'Last answer', kind: 'number', cell: (member) => lastAnswerOf(member) ?? unknown },
        ]}
      />
    </Card>
  )
}

/**
 * Describes the listener's last HTTP answer and its age. Null for an unreachable member, whose report is out of date.
 */
function lastAnswerOf({ reachable, report }: ShownMember): string | null {
  const answer = report?.listener?.lastAnswer
  if (!answer || !reachable) return null
  return `HTTP ${answer.status}, ${answer.agoMs < 1000 ? 'now' : `${measuredDuration(answer.agoMs)} ago`}`
}
