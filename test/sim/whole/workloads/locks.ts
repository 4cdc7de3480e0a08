// Programs compete for locks, and write under their fencing tokens. The operator also revokes locks.

import { type HeldLock, SidecarError } from '../../../../src/js/client/client.ts'
import type { Program } from '../program.ts'
import type { Setting, Workload } from '../setting.ts'

const names = ['report', 'import/ü']

interface Holder extends HeldLock {
  readonly program: Program
  readonly lock: string
}

export class Locks implements Workload {
  readonly #setting: Setting
  readonly #holders = new Set<Holder>()
  /** The highest token of each lock that a holder has got. */
  readonly #tokens = new Map<string, number>()
  /** The writes that the cluster has accepted under a token. */
  readonly #fenced: { readonly lock: string; readonly fencingToken: number; readonly index: number }[] = []

  constructor(setting: Setting) {
    this.#setting = setting
  }

  start(program: Program): void {
    program.repeat('uses locks', 1500, () => this.#use(program, program.random.pick(names)))
  }

  operate(operator: Program): void {
    this.start(operator)
    const revoke = () => operator.raft.revokeLock(operator.random.pick(names))
    operator.repeat('revokes locks', 10_000, () => operator.call('revokeLock', revoke))
  }

  /** A call without `wait` has no deadline. The end of the history shows whether it hangs. */
  async #use(program: Program, lock: string): Promise<void> {
    const { raft, random } = program
    const options = random.pick([{}, {}, { again: false }, { wait: 0 }, { wait: '2s' }])
    const rules = { expects: ['lock-held', 'lock-lost'], timeoutMs: 10 ** 7, mayFailEarly: true }
    await program.call('lock', () => raft.lock(lock, (held) => this.#hold({ ...held, program, lock }), options), rules)
  }

  async #hold(holder: Holder): Promise<void> {
    const { program, lock, fencingToken, signal } = holder
    this.#checkAlone(holder)
    this.#holders.add(holder)
    const isLong = !this.#setting.site.isHealed && program.random.chance(0.15)
    const endMs = performance.now() + (isLong ? 12_000 : program.random.exponential(500))
    const write = { if: [{ lock, fencingToken }], then: [{ set: `fenced/${lock}`, value: fencingToken }] }
    void program
      .call('transaction', () => program.raft.transaction(write))
      .then((answer) => {
        if (!(answer instanceof SidecarError) && answer.succeeded)
          this.#fenced.push({ lock, fencingToken, index: answer.index })
      })
    while (!signal.aborted && performance.now() < endMs) await program.sleep(Math.min(250, endMs - performance.now()))
    this.#holders.delete(holder)
  }

  #checkAlone(holder: Holder): void {
    const { program, lock, fencingToken } = holder
    const newest = this.#tokens.get(lock) ?? 0
    this.#tokens.set(lock, Math.max(newest, fencingToken))
    if (fencingToken <= newest && !this.#isExcused(holder))
      program.violated('tokens only grow', `it holds ${lock} with ${fencingToken} after ${newest}`)
    for (const rival of this.#holders) {
      if (rival.lock !== lock || !rival.program.owner.isAlive || rival.signal.aborted) continue
      const older = rival.fencingToken < fencingToken ? rival : holder
      if (!this.#isExcused(older))
        program.violated('a lock has one valid holder', `it holds ${lock}, and so does ${rival.program.owner.name}`)
    }
  }

  #isExcused({ program }: Holder): boolean {
    return this.#setting.isDrowsy(program) && this.#setting.world.excuse('paused holder')
  }

  check(): void {
    const newest = new Map<string, number>()
    for (const { lock, fencingToken, index } of this.#fenced.sort(
      (a, b) => a.index - b.index || a.fencingToken - b.fencingToken,
    )) {
      if (fencingToken < (newest.get(lock) ?? 0))
        this.#setting.violated('tokens only grow', `The cluster accepts the old token ${fencingToken} at ${index}`)
      newest.set(lock, fencingToken)
    }
  }
}
