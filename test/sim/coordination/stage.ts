// What the clients of locks, queues and schedules share. All their durations are in true time (World.trueMs).

import { floorVersion } from '../../../src/common/cluster-version.ts'
import { ProposalError } from '../../../src/server/base/errors.ts'
import type { AppliedCommand, NewCommand } from '../../../src/server/node/contract.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import { encodeLines } from '../../../src/server/store/transaction-lines.ts'
import type { Invariants } from '../invariants/invariants.ts'
import type { Member } from '../member.ts'
import type { Model } from '../model/model.ts'
import type { Owner, World } from '../world/world.ts'
import { Blame } from './blame.ts'

export const lockNames = ['report', 'import']
/** A limit below this is one that histories reach. */
export const smallStoreBytes = 100_000
export const queueNames = ['mails', 'chores']
export const groupNames = ['a', 'ß', 'c']
export const requestTimeoutMs = 3000

/** Null: the node is down, or has died before its answer. */
export type Answer = AppliedCommand | ProposalError | null

export class Stage {
  readonly world: World
  readonly members: readonly Member[]
  readonly invariants: Invariants
  readonly blame: Blame
  /** Whether some workers ask for their jobs in this history. */
  readonly hasTakers: boolean
  /** The faults have ended, and the clients only complete their work. */
  isHealed = false
  #count = 0

  constructor(world: World, members: readonly Member[], invariants: Invariants) {
    this.world = world
    this.members = members
    this.invariants = invariants
    this.blame = new Blame(world, () => this.model)
    this.hasTakers = world.random('takers').chance(0.35)
  }

  get model(): Model {
    return this.invariants.model
  }

  unique(prefix: string): string {
    return `${prefix}${++this.#count}`
  }

  after(owner: Owner, delayMs: number, run: () => void): void {
    this.world.after(owner, delayMs / this.world.pace, run)
  }

  /** Never resolves when the owner dies. */
  sleep(delayMs: number, owner = this.world.nature): Promise<void> {
    return new Promise((resolve) => this.after(owner, delayMs, resolve))
  }

  /** Calls the node when its process runs. Resolves with null when it dies first. */
  call<T>({ node, owner }: Member, request: (node: RaftNode) => Promise<T> | T): Promise<T | ProposalError | null> {
    if (node === null || owner === null) return Promise.resolve(null)
    return new Promise((resolve, reject) => {
      const forget = owner.whenDead(() => resolve(null))
      this.world.soon(owner, () => {
        Promise.resolve(request(node))
          .then(resolve, (error: unknown) => (error instanceof ProposalError ? resolve(error) : reject(error)))
          .finally(forget)
      })
    })
  }

  /** Proposes the commands together, and compares each answer with the committed log. */
  async propose(
    member: Member,
    commands: readonly NewCommand[],
    timeoutMs = requestTimeoutMs,
  ): Promise<readonly Answer[]> {
    const sentMs = this.world.trueMs
    const batch = await this.call(member, async (node) => {
      const sent = commands.map(inShortForm)
      if (sent.length > 1) return node.proposeBatch(sent, 'applied', timeoutMs)
      return [await node.propose(sent[0] as NewCommand, timeoutMs)]
    })
    member.tellCommitIndex()
    return commands.map((command, at) => {
      const answer = batch === null || batch instanceof ProposalError ? batch : (batch[at] ?? null)
      if (isApplied(answer)) this.#check(member, command, answer)
      if (isApplied(answer) && command.key === undefined) this.blame.proposed(answer.index, sentMs)
      return answer
    })
  }

  /**
   * Repeats a command without a key, so each attempt can add an entry. After the faults, each timeout doubles the time
   * that the next attempt waits. Otherwise the repeats alone could be more than a slow cluster commits, forever.
   */
  async insist(
    { member, owner }: { readonly member: Member; readonly owner: Owner },
    command: TableCommand,
    isWanted: () => boolean,
  ): Promise<Answer> {
    for (let timeoutMs = requestTimeoutMs; isWanted();) {
      const [answer] = await this.propose(member, [storeCommand(command)], timeoutMs)
      if (this.isHealed && answer instanceof ProposalError && answer.code === 'commit-timeout') timeoutMs *= 2
      await this.sleep(isApplied(answer) ? 1 : 400, owner)
      if (isApplied(answer)) return answer
    }
    return null
  }

  #check({ id }: Member, command: NewCommand, { index, result }: AppliedCommand): void {
    const { kind, payload, key = null } = inShortForm(command)
    const committed = this.invariants.committed(index)
    const isIt = committed?.entry.key === key && Buffer.compare(committed.entry.payload, payload) === 0
    if (isIt && (kind !== 'store' || JSON.stringify(result) === committed.storeResult)) return
    const message = `${id} answers ${payload} with ${JSON.stringify(result)} at ${index}, not ${committed?.storeResult}`
    this.world.violated('answers reach their proposer', message)
  }
}

export function isApplied(answer: Answer | undefined): answer is AppliedCommand {
  return answer !== undefined && answer !== null && !(answer instanceof ProposalError)
}

export function storeCommand(command: TableCommand): NewCommand {
  return { kind: 'store', payload: Buffer.from(JSON.stringify(command)) }
}

/** Encodes transactions as the API does. */
function inShortForm(command: NewCommand): NewCommand {
  const { op, list } = command.kind === 'store' ? JSON.parse(Buffer.from(command.payload).toString()) : command
  return op === 'transactions' ? { ...command, payload: encodeLines(list, floorVersion) } : command
}

/** Whether the store has refused the command, or one of its transactions, with this code. */
export function isRefused(answer: Answer | undefined, code: string): boolean {
  return isApplied(answer) && JSON.stringify(answer.result).includes(`"code":"${code}"`)
}
