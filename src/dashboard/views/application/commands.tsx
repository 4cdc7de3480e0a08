// Commands of the application: the recent ones, and one that an instance rejects.

import { some } from '../../../common/words.ts'
import { linkTo, type Query } from '../../address.ts'
import { useAccess } from '../../node/access.ts'
import type { CommandResults, ShownStatus, SkipResponse } from '../../node/answers.ts'
import { call, pathOf } from '../../node/call.ts'
import { type Live, useLive } from '../../node/live.ts'
import { Button, type Question } from '../../parts/action.tsx'
import { Card, Empty, Loaded } from '../../parts/card.tsx'
import { CommandTable } from './command-table.tsx'
import { type RecentPage, recentPath } from './recent.ts'

interface RecentProps {
  readonly status: ShownStatus
  /** The view that shows the list, and its query. */
  readonly view: string
  readonly query: Query
}

export function RecentCommands({ status, view, query: { before } }: RecentProps) {
  const path = recentPath({ before, limit: '15' })
  const live = useLive<RecentPage>(path)
  return (
    <Card title={before === undefined ? 'Recent commands' : `Commands before entry ${before}`}>
      <Loaded live={live}>
        {(page) => (
          <>
            <CommandList key={path} page={page} status={status} isNewest={before === undefined} />
            {(before !== undefined || page.earlier !== null) && (
              <p class="foot">
                {before !== undefined && <a href={linkTo([view])}>Newest commands</a>}
                {page.earlier !== null && (
                  <a href={linkTo([view], { before: String(page.earlier) })}>Earlier commands</a>
                )}
              </p>
            )}
          </>
        )}
      </Loaded>
    </Card>
  )
}

interface BriefProps {
  readonly status: ShownStatus
  readonly hasDeliveries: boolean
  /** Leaves the card out while there is no command to show. */
  readonly isOptional: boolean
}

/** The newest few commands, for the first view. */
export function NewestCommands({ status, hasDeliveries, isOptional }: BriefProps) {
  const live = useLive<RecentPage>(recentPath({ limit: '5' }))
  if (isOptional && !live.value?.commands.length) return null
  const link = hasDeliveries ? (
    <a href={linkTo(['application'])}>See deliveries</a>
  ) : (
    live.value?.earlier && <a href={linkTo(['search'])}>See more commands</a>
  )
  return (
    <Card title="Recent commands" aside={link}>
      <Loaded live={live}>{(page) => <CommandList page={page} status={status} isNewest />}</Loaded>
    </Card>
  )
}

interface ListProps {
  readonly page: RecentPage
  readonly status: ShownStatus
  readonly isNewest: boolean
}

function CommandList({ page: { commands, earlier, commandBeforeLog }, status, isNewest }: ListProps) {
  if (commands.length > 0) return <CommandTable commands={commands} status={status} />
  if (earlier !== null) return <Empty>The node has read back to entry {earlier}, and has found no command yet.</Empty>
  if (commandBeforeLog === 0)
    return <Empty>{isNewest ? 'A command appears here when it is committed.' : 'There is no earlier command.'}</Empty>
  return <Empty>The log of this node no longer holds the entries before {status.firstIndex}.</Empty>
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
