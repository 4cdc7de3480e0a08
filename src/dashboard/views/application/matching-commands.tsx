// The commands with an index or an idempotency key, or why this node has none.

import { linkTo, type Query } from '../../address.ts'
import type { ShownStatus } from '../../node/answers.ts'
import { useLive } from '../../node/live.ts'
import { Card, Empty, Loaded } from '../../parts/card.tsx'
import { CommandTable } from './command-table.tsx'
import { type RecentPage, recentPath } from './recent.ts'

interface FoundProps {
  readonly status: ShownStatus
  readonly query: Query
  /** The search has found something else, so a text that names no command needs no explanation. */
  readonly isQuiet: boolean
}

export function MatchingCommands({ status, query: { search, before }, isQuiet }: FoundProps) {
  const live = useLive<RecentPage>(recentPath({ search, before }), { isSearch: true })
  const { commands = [], missing = [] } = live.value ?? {}
  if (isQuiet && commands.length === 0 && !missing.some(({ by }) => by === 'key')) return null
  return (
    <Card title="Commands" aside={<a href={linkTo(['search'])}>See recent commands</a>}>
      <Loaded live={live}>
        {(page) => (
          <>
            {commands.length > 0 && <CommandTable commands={commands} status={status} isOpen />}
            {missing
              .filter(({ by }) => by === 'key' || commands.length === 0)
              .map((each) => (
                <Empty key={each.by}>{whyMissing(each, status)}</Empty>
              ))}
            {commands.length === 0 && !missing.some(({ by }) => by === 'key') && (
              <Empty>
                {whyNoKey(page, status)}{' '}
                {page.earlier !== null && (
                  <a href={linkTo(['search'], { search, before: String(page.earlier) })}>Search earlier entries</a>
                )}
              </Empty>
            )}
          </>
        )}
      </Loaded>
    </Card>
  )
}

function whyMissing({ index, by, reason }: RecentPage['missing'][number], { id }: ShownStatus): string {
  const subject = by === 'key' ? `Command ${index} has this key, but it` : `Entry ${index}`
  return {
    compacted: `${subject} is no longer in the log of ${id}: a snapshot has replaced it. Another node may still have it.`,
    'before-beginning': `${subject} is from before the log of this cluster began, and ${id} has no such command.`,
    'not-reached': `The log of ${id} has not reached entry ${index}.`,
    'not-a-command':
      by === 'key'
        ? `This is the idempotency key of entry ${index}, which changes the store and is not a command.`
        : `Entry ${index} is not a command. Keys, jobs and the cluster have entries in the log too.`,
  }[reason]
}

function whyNoKey({ earlier, commandBeforeLog }: RecentPage, { id, firstIndex }: ShownStatus): string {
  if (earlier !== null) return `No command from entry ${earlier} on has this idempotency key.`
  if (commandBeforeLog === 0) return 'No command has this idempotency key.'
  return `No command in the log of ${id} has this idempotency key. The log no longer holds the entries before ${firstIndex}.`
}
