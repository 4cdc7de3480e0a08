// Skips a command that applications reject. First the command is held, so that no more applications receive it. Then
// each member reports whether its application has already applied it. Only then is the command skipped or released. So
// the applications on healthy nodes keep equal states.

import { ProposalError, SkipError } from '../../base/errors.ts'
import { nodeName } from '../../raft/configuration.ts'
import { isCommand, type NodeId } from '../../raft/entry.ts'
import { encodeStoreCommand, type StoreCommand } from '../../store/command.ts'
import type { StoreResult } from '../../store/store.ts'
import type { AppliedCommand, CommandState, SkippedCommand } from '../contract.ts'
import type { SnapshotTaker } from '../disk/snapshot-taker.ts'
import type { Contacts } from '../members/contacts.ts'
import type { CommandStateRequest, CommandStateResponse } from '../peer-messages.ts'
import type { Core } from '../shared/core.ts'
import type { Routing } from './routing.ts'

type Uses = Pick<Core, 'members' | 'options' | 'raft' | 'readLog' | 'store'>

export class Skipping {
  readonly #core: Uses
  readonly #routing: Routing
  readonly #snapshotTaker: SnapshotTaker
  readonly #contacts: Contacts
  /** Answers of the members to open requests, by the index of the entry that holds the command. */
  readonly #asked = new Map<number, Map<NodeId, CommandState>>()

  constructor(core: Uses, routing: Routing, snapshotTaker: SnapshotTaker, contacts: Contacts) {
    this.#core = core
    this.#routing = routing
    this.#snapshotTaker = snapshotTaker
    this.#contacts = contacts
  }

  /** See Node.skip. */
  async skip(index: number, isForced: boolean, timeoutMs: number): Promise<SkippedCommand> {
    const { clock, delivery } = this.#core.options
    const deadlineMs = clock.monotonicMs() + timeoutMs
    const leftMs = () => Math.max(deadlineMs - clock.monotonicMs(), 1)
    await this.#mustBeSkippable(index)
    const hold = await this.#propose({ op: 'hold', index }, leftMs())
    if (!isDone(hold)) throw notSkippable(index, 'it is skipped already')
    // Leave half of the time for the decision.
    const states = await this.#ask(index, hold.index, leftMs() / 2)
    const problem = isForced ? null : problemOf(index, states)
    if (problem !== null) {
      // The operator needs the reason, and not the error of this entry. If it is lost, the leader ends the hold later.
      await this.#propose({ op: 'release', index }, leftMs()).catch((error: unknown) => {
        if (!(error instanceof ProposalError)) throw error
      })
      throw problem
    }
    const { rejected } = delivery ?? { rejected: null }
    const reason = rejected?.index === index ? rejected.reason : 'no reason is known'
    const decision = await this.#propose({ op: 'skip', index, heldAt: hold.index, reason }, leftMs())
    if (!isDone(decision)) {
      throw new SkipError('member-unreachable', `Cannot skip command ${index}: the decision took too long. Try again`)
    }
    const { term, timestampMs, duplicate } = decision
    return { index: decision.index, term, timestampMs, duplicate, applications: Object.fromEntries(states) }
  }

  /**
   * Another member asks what this node's application has done with the command. No answer is sent before this node's
   * store has applied the hold. The other member then asks again.
   */
  requested({ from, index, heldAt }: CommandStateRequest): void {
    const { raft, store, options } = this.#core
    const { id, transport } = options
    if (store.skips.holdOf(index)?.at.index !== heldAt) return
    void this.#ownState(index).then((state) => {
      transport.send({ type: 'CommandStateResponse', from: id, to: from, term: raft.currentTerm, heldAt, state })
    })
  }

  answered({ from, heldAt, state }: CommandStateResponse): void {
    this.#asked.get(heldAt)?.set(from, state)
  }

  async #mustBeSkippable(index: number): Promise<void> {
    const { store } = this.#core
    if (store.skips.skipOf(index) !== null) throw notSkippable(index, 'it is skipped already')
    if (index > store.appliedIndex) throw notSkippable(index, 'no such command is committed')
    const [entry] = await this.#core.readLog(index, index, Number.POSITIVE_INFINITY)
    if (entry === undefined) {
      throw new SkipError(
        'already-applied',
        `Cannot skip command ${index}: a snapshot of the application's state holds it`,
      )
    }
    if (!isCommand(entry)) throw notSkippable(index, 'the entry at this index is not a command of the application')
  }

  /**
   * What each member's application has done with the command, by the member's name. `unknown` for members that do not
   * answer in time.
   */
  async #ask(index: number, heldAt: number, timeoutMs: number): Promise<ReadonlyMap<string, CommandState>> {
    const { raft, options } = this.#core
    const { id, transport, clock } = options
    const members = this.#core.members.map((member) => member.id)
    this.#contacts.reach(members, timeoutMs)
    // Listeners need not stay equal, so an absent member that has one does not block the decision.
    const states = new Map<NodeId, CommandState>(
      this.#core.store.listeners.members.map((each) => [each, 'no-application']),
    )
    this.#asked.set(heldAt, states)
    const deadlineMs = clock.monotonicMs() + timeoutMs
    void this.#ownState(index).then((state) => states.set(id, state))
    while (clock.monotonicMs() < deadlineMs && members.some((member) => !states.has(member))) {
      for (const to of members) {
        if (to === id || states.has(to)) continue
        transport.send({ type: 'CommandStateRequest', from: id, to, term: raft.currentTerm, index, heldAt })
      }
      await new Promise<void>((resolve) => clock.after(options.raft.heartbeatIntervalMs, resolve))
    }
    this.#asked.delete(heldAt)
    return new Map(members.map((member) => [nodeName(member), states.get(member) ?? 'unknown']))
  }

  async #ownState(index: number): Promise<CommandState> {
    const { options } = this.#core
    const { delivery, storage } = options
    if (delivery === null) return 'no-application'
    const state = await delivery.stateOfCommand(index).catch((): CommandState => 'unknown')
    if (state === 'applied') return state
    // An application that has restarted without its state gets it back from the newest snapshot, with this command.
    await this.#snapshotTaker.finished()
    const snapshotIndex = storage.hasApplicationState ? (storage.newestSnapshot?.lastIncluded.index ?? 0) : 0
    return index <= snapshotIndex ? 'applied' : state
  }

  #propose(command: Exclude<StoreCommand, { readonly op: 'set' }>, timeoutMs: number): Promise<AppliedCommand> {
    return this.#routing.propose({ kind: 'store', payload: encodeStoreCommand(command) }, 'applied', timeoutMs)
  }
}

function isDone({ result }: AppliedCommand): boolean {
  return (result as StoreResult).ok
}

function notSkippable(index: number, why: string): SkipError {
  return new SkipError('not-skippable', `Cannot skip command ${index}: ${why}`)
}

/** Why the command cannot be skipped safely. Null when it can. */
function problemOf(index: number, states: ReadonlyMap<string, CommandState>): SkipError | null {
  const membersThat = (wanted: CommandState) => [...states].flatMap(([id, state]) => (state === wanted ? [id] : []))
  const applied = membersThat('applied')
  if (applied.length > 0) {
    const sentence = `Cannot skip command ${index}: the application of ${applied.join(', ')} has applied it`
    const remedy =
      'Fix the applications that reject it. Or force the skip, and give the applications that have applied it the state of another one'
    return new SkipError('already-applied', `${sentence}. ${remedy}`)
  }
  const unknown = membersThat('unknown')
  if (unknown.length === 0) return null
  const sentence = `Cannot skip command ${index}: it is unknown whether the application of ${unknown.join(', ')} has applied it`
  const remedy =
    'Bring these members back. Their applications need the hook GET /position. Or force the skip, and give the applications that have applied it the state of another one'
  return new SkipError('member-unreachable', `${sentence}. ${remedy}`)
}
