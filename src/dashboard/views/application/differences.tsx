// Instances that differ from each other or from their past: the command, each side's answer, and the ways to end it.

import { useAccess } from '../../node/access.ts'
import type { CommandResults, RepairResponse, ShownStatus } from '../../node/answers.ts'
import { call, pathOf } from '../../node/call.ts'
import { Button, type Question } from '../../parts/action.tsx'
import { Badge, Card } from '../../parts/card.tsx'
import { Table } from '../../parts/table.tsx'
import { CommandText, useResults } from './commands.tsx'

interface Difference {
  readonly member: string
  readonly index: number
  readonly by: 'results' | 'digests' | 'replay'
  /** The members whose instances differ from this one. */
  readonly others: readonly string[]
  /** Whether no majority says which side is right. */
  readonly isUndecided: boolean
  readonly copiedFrom?: string
}

type Answers = CommandResults['results']

/** Later commands usually differ only because of the first ones. */
const maxShown = 3

function differencesOf({ machine, members }: ShownStatus): readonly Difference[] {
  return [
    ...(machine?.findings ?? []).map((finding) => ({ ...finding, isUndecided: !finding.isOutvoted })),
    ...members.flatMap(({ id: member, report }) => {
      const index = report?.instance?.pastDifference?.index
      return index === undefined ? [] : [{ member, index, by: 'replay', others: [], isUndecided: false } as const]
    }),
  ]
}

export function Differences({ status }: { readonly status: ShownStatus }) {
  const all = differencesOf(status)
  const indexes = [...new Set(all.map(({ index }) => index))].sort((a, b) => a - b).slice(0, maxShown)
  return (
    <>
      {indexes.map((index) => (
        <Sides key={index} index={index} differences={all.filter((each) => each.index === index)} status={status} />
      ))}
    </>
  )
}

interface SidesProps {
  readonly index: number
  readonly differences: readonly Difference[]
  readonly status: ShownStatus
}

function Sides({ index, differences, status }: SidesProps) {
  const { isOperator } = useAccess()
  const hasCommand = differences.some(({ by }) => by !== 'digests')
  const live = useResults(hasCommand ? index : null)
  const answers = live.value?.results ?? []
  const ids = [
    ...differences.flatMap(({ member, others }) => [member, ...others]),
    ...answers.map(({ member }) => member),
  ]
  const differenceOf = (id: string) => differences.find(({ member }) => member === id)
  const isRepaired = (id: string) =>
    status.machine?.repairs.some(({ member, state }) => member === id && state === 'running')
  const title = hasCommand ? `The answers to command ${index} differ` : `The states differ at entry ${index}`
  return (
    <Card title={title}>
      {hasCommand && <CommandText live={live} />}
      <Table
        label={title}
        rows={[...new Set(ids)].sort()}
        keyOf={(id) => id}
        columns={[
          {
            name: answers.length === 0 ? 'Member' : 'Member and its answer',
            kind: 'main',
            cell: (id) => <Side id={id} difference={differenceOf(id)} answers={answers} />,
          },
          isOperator && {
            name: 'Actions',
            kind: 'actions',
            cell: (id) => {
              const difference = differenceOf(id)
              if (difference === undefined) return null
              if (isRepaired(id)) return <Badge tone="running">being repaired</Badge>
              return (
                <div class="buttons">
                  <Button kind="primary" act={() => repair(difference, status, answers)}>
                    Repair {id}…
                  </Button>
                  <Button act={() => accept(difference)}>Accept…</Button>
                </div>
              )
            },
          },
        ]}
      />
    </Card>
  )
}

interface SideProps {
  readonly id: string
  readonly difference: Difference | undefined
  readonly answers: Answers
}

function Side({ id, difference, answers }: SideProps) {
  const answer = answers.find(({ member }) => member === id)
  return (
    <div class="side">
      <div class="named">
        <strong>{id}</strong>
        {difference && <Badge tone={difference.isUndecided ? 'warning' : 'critical'}>{standingOf(difference)}</Badge>}
      </div>
      {answer && (
        <div>
          {answer.result === null ? <small>Its answer is no longer kept.</small> : <code>{answer.result}</code>}
          {answer.before !== null && (
            <p>
              <small>Before the replay:</small> <code>{answer.before}</code>
            </p>
          )}
        </div>
      )}
    </div>
  )
}

function standingOf({ by, isUndecided, copiedFrom }: Difference): string {
  if (copiedFrom !== undefined) return `copy of ${copiedFrom}`
  if (by === 'replay') return 'differs from its past'
  return isUndecided ? 'no majority' : 'outvoted'
}

/** A question may stay open while another operator ends the difference. */
async function refuseEnded({ member, index }: Difference): Promise<void> {
  const status = await call<ShownStatus>('GET', pathOf(['status'], { queueLimit: '0' }))
  if (!differencesOf(status).some((each) => each.member === member && each.index === index))
    throw new Error(`Nothing was changed, because this difference of ${member} has ended or changed.`)
}

function repair(difference: Difference, { members }: ShownStatus, answers: Answers): Question {
  const { member, isUndecided } = difference
  const sources = members.filter(({ id, report }) => id !== member && report?.application?.blocked === null)
  const labelOf = (id: string) => {
    const result = answers.find((answer) => answer.member === id)?.result
    return result ? `${id}, which answered ${result.length > 60 ? `${result.slice(0, 60)}…` : result}` : id
  }
  return {
    title: `Replace the state of ${member}?`,
    agree: 'Repair',
    isDangerous: true,
    body: (
      <>
        <p>
          {member} saves the state of its application to a file. Then that application gets the state of the source. Fix
          the cause first, or it will differ again.
        </p>
        {isUndecided && <p>No majority agrees, so you must choose the instance with the right state.</p>}
        <label class="field">
          Source
          <select name="from" required={isUndecided}>
            <option value="">{isUndecided ? 'Choose…' : 'A healthy instance, which the node chooses'}</option>
            {sources.map(({ id }) => (
              <option key={id} value={id}>
                {labelOf(id)}
              </option>
            ))}
          </select>
        </label>
      </>
    ),
    async run(fields) {
      await refuseEnded(difference)
      const path = pathOf(['members', member, 'repair'], { from: String(fields.get('from')) })
      const { state, from, detail } = await call<RepairResponse>('POST', path)
      if (state === 'failed') throw new Error(`The repair has failed: ${detail}`)
      return state === 'running'
        ? `${member} is getting the state of ${from}. This page shows when it is done.`
        : `${member} now has the state of ${from}.`
    },
  }
}

function accept(difference: Difference): Question {
  const { member, by } = difference
  return {
    title: `Accept the answers of ${member}?`,
    agree: 'Accept',
    isDangerous: true,
    body: (
      <>
        <p>
          {by === 'replay'
            ? `The new answers of ${member} replace those that its clients got before, and it takes commands.`
            : `This ends the finding, and ${member} serves its clients with the state that it has.`}
        </p>
        <p>No state changes. If the states of the instances differ, a later comparison may find that again.</p>
      </>
    ),
    async run() {
      await refuseEnded(difference)
      await call('POST', pathOf(['application', 'accept'], { member }))
      return `The answers of ${member} are accepted.`
    },
  }
}
