// Gives each proposal exactly one answer, and counts the answers. An error says whether its command is not applied, may
// be committed, or is committed.

import { ProposalError, type ProposalErrorCode } from '../../base/errors.ts'
import type { EntryId } from '../../raft/entry.ts'
import type { AppliedCommand, CommandResult, CommittedCommand, ProposalCounters } from '../contract.ts'
import { type Gate, whyResultIsWithheld } from '../shared/gate.ts'
import type { Pending, PendingProposals } from './pending.ts'

export class Outcomes {
  readonly #pending: PendingProposals
  #appliedCount = 0
  #committedCount = 0
  readonly #failed: Record<ProposalErrorCode, number> = {
    'too-many-proposals': 0,
    'too-many-keys': 0,
    'no-leader': 0,
    'shutting-down': 0,
    'not-a-member': 0,
    'leadership-lost': 0,
    'commit-timeout': 0,
    'apply-pending': 0,
    'result-unknown': 0,
    'command-skipped': 0,
    'idempotency-key-reused': 0,
    'storage-full': 0,
    'set-aside': 0,
    'upgrade-pending': 0,
  }

  constructor(pending: PendingProposals) {
    this.#pending = pending
  }

  counters(): ProposalCounters {
    return { applied: this.#appliedCount, committed: this.#committedCount, failed: { ...this.#failed } }
  }

  /** Returns the error for a command that was not proposed. */
  refusal(code: ProposalErrorCode, message: string): ProposalError {
    this.#failed[code] += 1
    return new ProposalError(code, 'not_applied', message)
  }

  /** The command is committed. This is the answer if the client waits for nothing more. */
  answerCommit(pending: Pending, command: CommittedCommand): void {
    this.#committedCount += 1
    if (pending.wait !== 'committed') return
    this.#pending.remove(pending)
    pending.answer({ ...command, result: null })
  }

  answerResult(
    pending: Pending,
    { index, term, timestampMs, duplicate }: CommittedCommand,
    result: CommandResult,
  ): void {
    this.#pending.remove(pending)
    this.#appliedCount += 1
    pending.answer({ index, term, timestampMs, duplicate, result })
  }

  /** Refuses a proposal. The log does not contain its command, unless `doubt` says why it may. */
  refuse(pending: Pending, code: ProposalErrorCode, sentence: string): void {
    if (pending.doubt === null) this.fail(pending, code, 'not_applied', sentence)
    else this.fail(pending, 'leadership-lost', 'unknown', `${sentence}. However, ${pending.doubt}`)
  }

  /** Refuses a line because of the error of an earlier line. With the same code, the client repeats both or neither. */
  refuseAfter(pending: Pending, { code, outcome, message }: ProposalError): void {
    const sentence = `Cannot propose this line before an earlier line of its batch, which has failed: ${message}`
    this.refuse(pending, outcome === 'not_applied' ? code : 'no-leader', sentence)
  }

  /** The command was applied, but its result is lost. */
  resultUnknown(pending: Pending, why: string, place: EntryId | null = placeOf(pending)): void {
    this.fail(pending, 'result-unknown', 'committed', unknownResultText(place?.index, why, pending.kind), place)
  }

  skipped(pending: Pending, index: number, reason: string): void {
    const sentence = `The cluster skips the command at index ${index}, because the application rejected it: ${reason}`
    this.fail(pending, 'command-skipped', 'not_applied', sentence)
  }

  /** The time of the client is over. The application has applied everything through `appliedIndex`. */
  late(pending: Pending, appliedIndex: number): void {
    const { stage } = pending
    if (stage.state === 'queued') {
      this.refuse(pending, 'no-leader', 'Cannot propose: no leader was found in time. `raft-sidecar status` says why')
    } else if (stage.state !== 'committed') {
      const sentence = `The command was sent to the leader of term ${stage.term}, but was not committed in time. It may still be committed`
      this.fail(pending, 'commit-timeout', 'unknown', sentence)
    } else if (stage.isLookedUp && stage.command.index <= appliedIndex) {
      this.resultUnknown(pending, 'no other node sent it in time')
    } else {
      const sentence = `The command is committed at index ${stage.command.index}, but the application has not applied it yet: run "raft-sidecar status" to see why`
      this.fail(pending, 'apply-pending', 'committed', sentence)
    }
  }

  /** The time of a client that waits for the listener is over. */
  undelivered(pending: Pending, why: string): void {
    const sentence = `The command is committed at index ${placeOf(pending)?.index}, but the listener has not acknowledged it yet`
    this.fail(pending, 'apply-pending', 'committed', `${sentence}. ${why}`)
  }

  /** The node has stopped. */
  abandoned(pending: Pending): void {
    const { stage } = pending
    if (stage.state === 'committed') {
      const sentence = `The command is committed at index ${stage.command.index}, but this node stopped before it was applied`
      this.fail(pending, 'apply-pending', 'committed', sentence)
    } else {
      const sentence = 'The command was sent to a leader, but this node stopped before it learned the outcome'
      this.fail(pending, 'leadership-lost', 'unknown', sentence)
    }
  }

  fail(
    pending: Pending,
    code: ProposalErrorCode,
    outcome: ProposalError['outcome'],
    message: string,
    place: EntryId | null = placeOf(pending),
  ): void {
    this.#pending.remove(pending)
    this.#failed[code] += 1
    const committed = place === null ? null : { index: place.index, term: place.term }
    const error = new ProposalError(code, outcome, message, committed)
    const mayCommitLater = committed === null && code !== 'idempotency-key-reused'
    if (mayCommitLater) pending.batch?.failed(pending, error)
    pending.answer(error)
  }
}

/** The gate can close while the first results of a batch wait for the last one. They may then be wrong. */
export function passGate(
  gate: Gate,
  answers: readonly (AppliedCommand | ProposalError)[],
  tickets: readonly (number | undefined)[],
): readonly (AppliedCommand | ProposalError)[] {
  return answers.map((answer, at) => {
    const ticket = tickets[at]
    if (ticket === undefined || !gate.hasClosedSince(ticket) || answer instanceof ProposalError) return answer
    const { index, term } = answer
    const sentence = unknownResultText(index, whyResultIsWithheld)
    return new ProposalError('result-unknown', 'committed', sentence, { index, term })
  })
}

function unknownResultText(index: number | undefined, why: string, kind?: Pending['kind']): string {
  const read =
    kind === 'store'
      ? 'Read its effect from the store'
      : 'Read its outcome from your state, where `apply` can save it under an id from the command'
  return `The command was applied at index ${index}, but its result is unknown: ${why}. Stop retrying, and do not use a new key, which would apply it again. ${read}`
}

function placeOf({ stage }: Pending): EntryId | null {
  return stage.state === 'committed' ? stage.command : null
}
