// Proposes commands alone, in bursts and in batches, and follows them with `watch`. The log says what is true.

import { isDeepStrictEqual } from 'node:util'
import { CompactedError, type ProposeOptions, SidecarError } from '../../../../src/js/client/client.ts'
import type { Program } from '../program.ts'
import type { Setting, Workload } from '../setting.ts'

const invariant = 'each acknowledged call has its effect once'

/** The cluster remembers an idempotency key for at least a minute. */
const repeatWithinMs = 20_000

const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'

export interface Command {
  readonly mark: string
}

type Answer = { readonly index: number; readonly result?: unknown } | SidecarError

export class Commands implements Workload {
  /** The highest index that any proposer has been told. */
  acknowledged = 0
  readonly #setting: Setting
  /** The marks whose proposers were told that they never take effect. */
  readonly #refused = new Set<string>()
  /** How far the watch of each program has come. */
  readonly #watched = new Map<Program, number>()

  constructor(setting: Setting) {
    this.#setting = setting
  }

  start(program: Program): void {
    program.repeat('proposes commands', 2500, () => this.#propose(program))
    void this.#watch(program)
  }

  operate(operator: Program): void {
    this.start(operator)
  }

  async #propose(program: Program): Promise<void> {
    const { raft, random, member } = program
    const mayWait = this.#setting.plan.receiver === 'listener' && member !== null
    const wait = random.pick(['applied', 'committed', mayWait ? 'delivered' : 'applied'] as const)
    // The overloads need a literal.
    const options = { wait } as ProposeOptions & { wait: 'applied' }
    const commands = Array.from({ length: random.pick([1, 1, 3]) }, () => ({ mark: program.mark('c') }))
    const take = (command: Command, answer: Answer) => this.#answered(program, command, answer, wait)
    const style = random.pick(['burst', 'traced', 'batch', 'own key'] as const)
    if (style === 'batch') {
      const answers = await program.call('proposeBatch', () => raft.proposeBatch(commands, options))
      for (const [at, command] of commands.entries())
        take(command, answers instanceof SidecarError ? answers : (answers[at] as Answer))
      return
    }
    // Only calls with the same timeout share a request.
    const timeoutMs = random.pick([100, 2000])
    const propose = (command: Command) =>
      style === 'own key'
        ? this.#withOwnKey(program, command, { ...options, timeoutMs })
        : this.#once(program, command, style === 'traced' ? { ...options, traceparent } : options)
    await Promise.all(commands.map(async (command) => take(command, await propose(command))))
  }

  #once(program: Program, command: Command, options: ProposeOptions & { wait: 'applied' }): Promise<Answer> {
    return program.call('propose', () => program.raft.propose(command, options), options)
  }

  /** The caller gives up early, and repeats the call. It has had no effect only if both attempts say so. */
  async #withOwnKey(
    program: Program,
    command: Command,
    options: ProposeOptions & { wait: 'applied' },
  ): Promise<Answer> {
    const startedMs = performance.now()
    const keyed = { ...options, key: command.mark }
    const first = await this.#once(program, command, keyed)
    if (performance.now() - startedMs > repeatWithinMs) return first
    const second = await this.#once(program, command, { ...keyed, timeoutMs: 10_000 })
    if (second instanceof SidecarError)
      return first instanceof SidecarError && first.outcome === 'not_applied' ? second : first
    if (!(first instanceof SidecarError) && first.index !== second.index && !this.#mayHaveExpired())
      program.violated(invariant, `${command.mark} is at ${first.index}, and its repeat at ${second.index}`)
    return second
  }

  #answered(program: Program, command: Command, answer: Answer, wait: ProposeOptions['wait']): void {
    if (answer instanceof SidecarError && answer.outcome === 'not_applied') this.#refused.add(command.mark)
    const index = answer instanceof SidecarError ? answer.committed?.index : answer.index
    if (index === undefined) return
    if (!isDeepStrictEqual(this.#setting.commandAt(index), command))
      program.violated('answers reach their proposer', `${command.mark} is not at ${index}`)
    this.acknowledged = Math.max(this.acknowledged, index)
    if (answer instanceof SidecarError) return
    if (wait === 'delivered' && !program.member?.hasForgotten) program.member?.listener?.inbox.checkDelivered(index)
    if (
      wait === 'applied' &&
      this.#setting.plan.receiver === 'hooks' &&
      answer.result !== `${command.mark} at ${index}`
    )
      program.violated('answers reach their proposer', `${command.mark} at ${index} has the result ${answer.result}`)
  }

  async #watch(program: Program): Promise<void> {
    let after = 0
    let mayLack = false
    while (!program.isStopping) {
      this.#watched.set(program, after)
      try {
        for await (const { index, command } of program.raft.watch({ after })) {
          const isTrue = isDeepStrictEqual(this.#setting.commandAt(index), command)
          const before = this.#setting.commandBefore(index)
          if (!isTrue || index <= after || before > after || (before < after && !mayLack))
            program.violated('a watch misses nothing', `it gets ${index} after ${after}, which follows ${before}`)
          after = index
          mayLack = false
          this.#watched.set(program, after)
        }
      } catch (error) {
        program.report(error)
        if (error instanceof CompactedError) {
          after = Math.max(after, error.firstIndex - 1)
          mayLack = true
        }
        await program.sleep(1000)
      }
    }
  }

  missing(): string | null {
    const late = [...this.#watched].find(([{ owner }, index]) => owner.isAlive && index < this.acknowledged)
    return late === undefined ? null : `the watch of ${late[0].owner.name} is at ${late[1]}, not ${this.acknowledged}`
  }

  check(): void {
    const indexes = new Map<string, number>()
    for (let index = 1; index <= this.#setting.site.invariants.commitIndex; index++) {
      const { mark } = (this.#setting.commandAt(index) ?? {}) as Partial<Command>
      if (mark === undefined) continue
      if (this.#refused.has(mark)) this.#setting.violated('not_applied is final', `${mark} is at ${index}`)
      if (indexes.has(mark) && !this.#mayHaveExpired())
        this.#setting.violated(invariant, `${mark} is at ${indexes.get(mark)} and at ${index}`)
      indexes.set(mark, index)
    }
  }

  /** A suspension can let a key expire while a copy of its request is on its way. */
  #mayHaveExpired(): boolean {
    const { world } = this.#setting
    return world.suspendedMs > 0 && world.excuse('expired key')
  }
}
