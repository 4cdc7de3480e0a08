// What this node has sent to its listener or hooks, and what they have answered. Each row opens to show both.

import { Fragment } from 'preact'
import { useState } from 'preact/hooks'
import { measuredDuration } from '../../../common/duration.ts'
import { linkTo, type Query } from '../../address.ts'
import { useAccess } from '../../node/access.ts'
import type { CommandPage, DeliveriesResponse, ShownStatus } from '../../node/answers.ts'
import { pathOf } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Button } from '../../parts/action.tsx'
import { Badge, Card, Empty, Loaded, Switch, Timestamp } from '../../parts/card.tsx'
import { withPlainAnswer } from '../../parts/json.tsx'
import { count, dateTime, quantity } from '../../words.ts'
import { CommandContent } from './command-table.tsx'
import { askToRedeliver, mayRedeliver } from './redelivery.tsx'

type Delivery = DeliveriesResponse['deliveries'][number]

interface DeliveryProps {
  readonly delivery: Delivery
  readonly status: ShownStatus
}

const maxRecent = 10
const maxCommands = 10
/** An error that says no more than the answer above it. */
const onlyTheAnswer = /^The application answered \d+( "([^"\\]|\\.)*")?$/

const outcomes: Readonly<Record<Delivery['outcome'], readonly [tone: string, words: string]>> = {
  taken: ['good', 'taken'],
  elsewhere: ['warning', 'other position'],
  rejected: ['critical', 'rejected'],
  failed: ['critical', 'failed'],
}

const filters = [
  ['Recent', undefined],
  ['Not taken', 'not-taken'],
  ['Last 100', 'all'],
] as const

export function DeliveryList({ status, query }: { readonly status: ShownStatus; readonly query: Query }) {
  const live = useLive<DeliveriesResponse>(pathOf(['deliveries']))
  const filter = query.deliveries
  const choices = filters.map(
    ([name, deliveries]) => [name, linkTo(['application'], { ...query, deliveries }), deliveries === filter] as const,
  )
  return (
    <Card title={`Deliveries of ${status.id}`} aside={<Switch label="Deliveries to show" choices={choices} />}>
      <Loaded live={live}>
        {({ deliveries }) =>
          deliveries.length === 0 ? (
            <Empty>No delivery has ended since this node started.</Empty>
          ) : (
            <List key={filter} deliveries={filtered(deliveries, filter)} status={status} />
          )
        }
      </Loaded>
    </Card>
  )
}

function filtered(all: readonly Delivery[], filter: string | undefined): readonly Delivery[] {
  if (filter === 'not-taken') return all.filter(({ outcome }) => outcome !== 'taken')
  return filter === 'all' ? all : all.slice(0, maxRecent)
}

function keyOf({ since, firstIndex, lastIndex, status }: Delivery): string {
  return [since, firstIndex, lastIndex, status].join()
}

/** A busy node replaces the whole list between two updates, so a row stays for as long as it is open. */
function List({ deliveries, status }: { readonly deliveries: readonly Delivery[]; readonly status: ShownStatus }) {
  const [opened, setOpened] = useState<readonly Delivery[]>([])
  const isIn = (list: readonly Delivery[], delivery: Delivery) => list.map(keyOf).includes(keyOf(delivery))
  const toggle = (delivery: Delivery, isOpen: boolean) =>
    setOpened((old) => [...(isOpen ? [delivery] : []), ...old.filter((other) => keyOf(other) !== keyOf(delivery))])
  const rows = [...deliveries, ...opened.filter((delivery) => !isIn(deliveries, delivery))]
  if (rows.length === 0) return <Empty>All recent deliveries were taken.</Empty>
  return (
    <ol class="deliveries" aria-label="Deliveries">
      {rows.map((delivery) => (
        <li key={keyOf(delivery)}>
          <details onToggle={({ currentTarget }) => toggle(delivery, currentTarget.open)}>
            <Summary {...delivery} />
            {isIn(opened, delivery) && (
              <div class="exchange">
                <Sent delivery={delivery} status={status} />
                <Answered delivery={delivery} status={status} />
              </div>
            )}
          </details>
        </li>
      ))}
    </ol>
  )
}

function Summary({ outcome, status, commands, firstIndex, lastIndex, attempts, durationMs, at }: Delivery) {
  const [tone, words] = outcomes[outcome]
  return (
    <summary>
      <span class="outcome">
        <Badge tone={tone}>{status === null ? 'no answer' : `${status} ${words}`}</Badge>
      </span>
      <strong>
        {commands === 1 ? `Command ${firstIndex}` : `${count(commands)} commands, ${firstIndex} to ${lastIndex}`}
      </strong>
      <span class="timing">
        {attempts > 1 && `${count(attempts)} attempts · `}took {measuredDuration(durationMs)} · <Timestamp at={at} />
      </span>
    </summary>
  )
}

/** The node keeps only the indexes of a delivery, so the commands come from the log. */
function Sent({ delivery: { after, missed, firstIndex, lastIndex }, status }: DeliveryProps) {
  const isInLog = firstIndex >= status.firstIndex
  const limit = Math.min(lastIndex - firstIndex + 1, maxCommands)
  const path = pathOf(['commands'], { after: String(firstIndex - 1), limit: String(limit), text: 'true' })
  const live = useLive<CommandPage>(isInLog ? path : null, { everyMs: 10_000 })
  return (
    <div>
      <h3>Sent</h3>
      <small>
        After position {after}
        {missed && ', with the notice that commands were missed'}
      </small>
      {isInLog ? (
        <Loaded live={live}>
          {({ commands, through }) => (
            <>
              {commands
                .filter(({ index }) => index <= lastIndex)
                .map((command) => (
                  <Fragment key={command.index}>
                    <small>
                      Index {command.index}
                      {command.key !== undefined && (
                        <>
                          , key <code>{command.key}</code>
                        </>
                      )}
                      {command.skipped && ', skipped'}
                    </small>
                    <CommandContent {...command} />
                  </Fragment>
                ))}
              {through < lastIndex && (
                <p>
                  For the rest, run <code>raft-sidecar commands --after {through}</code>.
                </p>
              )}
            </>
          )}
        </Loaded>
      ) : (
        <p>The log of this node no longer holds command {firstIndex}.</p>
      )}
    </div>
  )
}

function Answered({ delivery, status: node }: DeliveryProps) {
  const { outcome, status, answer, error, attempts, since, at, firstIndex, after } = delivery
  const { isOperator } = useAccess()
  return (
    <div>
      <h3>Answer</h3>
      <small>
        {status === null ? 'None' : `HTTP ${status}`}, {dateTime(at)}
        {attempts > 1 && `. The last of ${quantity(attempts, 'attempt')} since ${dateTime(since)}`}
      </small>
      {answer !== null && <pre>{answer}</pre>}
      {error !== null && !onlyTheAnswer.test(error) && <p class="error">{withPlainAnswer(error)}</p>}
      {outcome === 'taken' && answer === null && <p>The node does not keep the body of a successful answer.</p>}
      {outcome === 'taken' && isOperator && mayRedeliver(node, firstIndex) && (
        <div class="buttons">
          <Button act={() => askToRedeliver(node, firstIndex, after)}>Redeliver from here…</Button>
        </div>
      )}
    </div>
  )
}
