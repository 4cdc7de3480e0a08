// Commands of the application: the recent ones, and one that an instance rejects.

import type { ComponentChildren } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { some } from '../../../common/words.ts'
import { linkTo, type Query } from '../../address.ts'
import { useAccess } from '../../node/access.ts'
import type { CommandPage, CommandResults, ShownStatus, SkipResponse } from '../../node/answers.ts'
import { call, pathOf } from '../../node/call.ts'
import { type Live, useLive } from '../../node/live.ts'
import { Button, type Question } from '../../parts/action.tsx'
import { Badge, Card, Empty, Loaded, Timestamp } from '../../parts/card.tsx'
import { Preview } from '../../parts/json.tsx'
import { Table } from '../../parts/table.tsx'

/** The log can be read only forwards, and jobs and keys have entries in it, too. */
const entriesPerPage = 100

interface RecentProps {
  readonly status: ShownStatus
  readonly query: Query
  /** Only the newest few, without links to earlier ones. */
  readonly isBrief?: boolean
  readonly aside?: ComponentChildren
}

export function RecentCommands({ status, query, isBrief = false, aside }: RecentProps) {
  const { storeIndex, firstIndex, listener } = status
  const maxRows = isBrief ? 5 : 15
  const errors = new Map(status.machine?.failedCommands?.map(({ index, message }) => [index, message]))
  const stateOf = ({ skipped, index }: CommandPage['commands'][number]) => {
    if (skipped || errors.has(index)) return <Badge tone="warning">{skipped ? 'skipped' : 'failed'}</Badge>
    return (
      listener !== undefined && index > listener.deliveredIndex && <Badge tone="waiting">waits for the listener</Badge>
    )
  }
  const through = Math.min(Math.trunc(Number(query.through)) || storeIndex, storeIndex)
  const [span, setSpan] = useState(entriesPerPage)
  const after = Math.max(through - span, firstIndex - 1)
  const path = pathOf(['commands'], { after: String(after), limit: String(span) })
  const live = useLive<CommandPage>(path, { keepsPrevious: true })
  // A page of large commands ends early, and would lack the newest ones.
  const isCut = live.path === path && live.error === null && (live.value?.through ?? through) < through
  useEffect(() => {
    if (isCut) setSpan(Math.ceil(span / 2))
  }, [isCut, path])
  return (
    <Card title={query.through === undefined ? 'Recent commands' : `Commands through entry ${through}`} aside={aside}>
      <Loaded live={live}>
        {(page) => {
          const commands = page.commands.filter(({ index }) => index <= through)
          const rows = commands.slice(-maxRows).toReversed()
          const earlier = commands.at(-maxRows - 1)?.index ?? after
          return (
            <>
              {rows.length === 0 ? (
                <Empty>
                  {isBrief
                    ? 'The newest entries of the log hold no command.'
                    : through < firstIndex
                      ? 'The log of this node no longer holds these entries.'
                      : `The entries ${after + 1} to ${through} hold no command.`}
                </Empty>
              ) : (
                <Table
                  label="Commands"
                  rows={rows}
                  keyOf={({ index }) => index}
                  columns={[
                    {
                      name: 'Command',
                      kind: 'main',
                      cell: ({ command, bytes, index }) => (
                        <>
                          <Preview value={bytes === undefined ? command : { bytes }} />
                          {errors.has(index) && <div class="error">{errors.get(index)}</div>}
                        </>
                      ),
                    },
                    rows.some(stateOf) && { name: 'State', cell: stateOf },
                    { name: 'Index', kind: 'number', cell: ({ index }) => index },
                    { name: 'When', kind: 'number', cell: ({ timestamp }) => <Timestamp at={timestamp} /> },
                  ]}
                />
              )}
              {!isBrief && (query.through !== undefined || earlier >= firstIndex) && (
                <p class="foot">
                  {query.through !== undefined && <a href={linkTo(['application'])}>Newest commands</a>}
                  {earlier >= firstIndex && (
                    <a href={linkTo(['application'], { through: String(earlier) })}>Earlier commands</a>
                  )}
                </p>
              )}
            </>
          )
        }}
      </Loaded>
    </Card>
  )
}

/** Asks nothing for a null index. Each request makes the node ask the other members, and the answers rarely change. */
export function useResults(index: number | null): Live<CommandResults> {
  const isOffered = useAccess().seesJobs && index !== null
  return useLive(isOffered ? pathOf(['commands', String(index), 'results']) : null, { everyMs: 10_000 })
}

/** The exact text, which the node may have cut. */
export function CommandText({ live }: { readonly live: Live<CommandResults> }) {
  if (!useAccess().seesJobs) return <Empty>To see the command, open the address of API_LISTEN.</Empty>
  return (
    <Loaded live={live}>
      {({ command }) =>
        command === null ? (
          <Empty>The log of this node no longer holds the command.</Empty>
        ) : (
          <pre class="command">{command}</pre>
        )
      }
    </Loaded>
  )
}

/** Instances usually reject the same command. Otherwise the earliest one must be dealt with first. */
export function RejectedCommands({ status: { members } }: { readonly status: ShownStatus }) {
  const all = members.flatMap(({ id, report }) =>
    report?.application?.rejected ? [{ id, ...report.application.rejected }] : [],
  )
  const [first] = all.toSorted((a, b) => a.index - b.index)
  const live = useResults(first?.index ?? null)
  const { isOperator } = useAccess()
  if (first === undefined) return null
  const { index, reason } = first
  const ids = all.flatMap((each) => (each.index === index ? [each.id] : []))
  return (
    <Card
      title={`Command ${index} is rejected by ${some(ids)}`}
      aside={
        isOperator && (
          <Button kind="danger" act={() => skip(index)}>
            Skip…
          </Button>
        )
      }
    >
      <CommandText live={live} />
      <p class="foot">
        <span class="error">{reason}</span>
      </p>
    </Card>
  )
}

function skip(index: number): Question {
  return {
    title: `Skip command ${index} on every node?`,
    agree: 'Skip',
    isDangerous: true,
    body: (
      <>
        <p>
          No instance will ever apply this command, and delivery continues with the next one. This cannot be undone.
        </p>
        <p>The node refuses if an instance has already applied it. To keep the command, fix the application instead.</p>
      </>
    ),
    async run() {
      const { repair } = await call<SkipResponse>('POST', pathOf(['commands', String(index), 'skip']))
      return `Every node skips command ${index}.${repair === null ? '' : ` ${repair}`}`
    },
  }
}
