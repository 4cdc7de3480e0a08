// A client that numbers its requests. It has several in progress, repeats them through any node, and sometimes gives
// up. Copies of its requests arrive long after it has raised its floor. In some histories, it also sends another change
// under a key that it has used.

import { ProposalError } from '../../../src/server/base/errors.ts'
import type { NewCommand } from '../../../src/server/node/contract.ts'
import type { Random } from '../world/random.ts'
import { type Answer, isApplied, type Stage, storeCommand } from './stage.ts'

export class NumberedClient {
  readonly #stage: Stage
  readonly #random: Random
  readonly #id: string
  /** Null in a history without reused keys. */
  readonly #reuses: Random | null
  /** Numbers of the requests in progress. */
  readonly #open = new Set<number>()
  #count = 0

  constructor(stage: Stage, random: Random) {
    this.#stage = stage
    this.#random = random
    this.#id = stage.unique('numbered-client-')
    const { world } = stage
    this.#reuses = world.random('reused keys').chance(0.4) ? world.random(`reuses of ${this.#id}`) : null
  }

  /** Resolves with the last answers. */
  async send(commands: readonly NewCommand[]): Promise<readonly Answer[]> {
    const stage = this.#stage
    const number = ++this.#count
    const key = `~${this.#id}.${number}.${Math.min(...this.#open.add(number))}`
    const keyed = commands.map((command, at) => ({ ...command, key: commands.length > 1 ? `${key}/${at + 1}` : key }))
    if (this.#random.chance(0.4)) {
      const delayMs = this.#random.pick([0, 500, 4000, 10_000])
      stage.after(stage.world.nature, delayMs, () => stage.isHealed || this.#attempt(number, keyed))
    }
    let answers = await this.#attempt(number, keyed)
    for (let left = this.#random.pick([0, 3, 8]); left > 0 && !answers.every(isApplied) && !stage.isHealed; left--) {
      await stage.sleep(this.#random.between(0, 600))
      answers = await this.#attempt(number, keyed)
    }
    const [first] = answers
    if (isApplied(first) && this.#reuses?.chance(0.2))
      void this.#reuse(this.#reuses, keyed[0]?.key as string, first.index)
    this.#open.delete(number)
    return answers
  }

  /** The entry at `index` has the key. The stage reports a success that is not the answer to this very change. */
  async #reuse(random: Random, key: string, index: number): Promise<void> {
    const { world, members } = this.#stage
    const member = random.pick(members)
    const other = storeCommand({ op: 'transactions', list: [{ changes: [{ op: 'delete', key: 'never set' }] }] })
    const [answer] = await this.#stage.propose(member, [{ ...other, key }])
    if (!(answer instanceof ProposalError)) return
    if (answer.committed?.index === index)
      world.violated('answers reach their proposer', `${member.id} answers another change with: ${answer.message}`)
    if (answer.code === 'idempotency-key-reused' && answer.outcome === 'not_applied')
      world.reached('reused numbered key refused')
  }

  async #attempt(number: number, commands: readonly NewCommand[]): Promise<readonly Answer[]> {
    const { world, members } = this.#stage
    const member = this.#random.pick(members)
    const answers = await this.#stage.propose(member, commands, this.#random.pick([100, 1000, 3000]))
    if (answers.length > 1 && answers.every(isApplied)) world.reached('numbered batch')
    for (const answer of answers) {
      if (isApplied(answer) && answer.duplicate) world.reached('numbered request repeated')
      if (!(answer instanceof ProposalError) || answer.code !== 'idempotency-key-reused') continue
      if (this.#open.has(number)) world.violated('an open request is not retired', `${member.id}: ${answer.message}`)
      world.reached('late copy refused')
    }
    return answers
  }
}
