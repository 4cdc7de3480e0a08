// Hashes the results of this node's application, and compares a replay with its past: the results that it gave before,
// and that a majority shared. result-comparer.ts finds out which results a majority shares.

import { crc32 } from 'node:zlib'
import { messageOf } from '../../base/errors.ts'
import type { Entry } from '../../raft/entry.ts'
import type { ComparisonState, PastDifference } from '../shared/application-views.ts'
import type { CoreWith } from '../shared/core.ts'
import { OwnDigest } from './own-digest.ts'
import { Quotes } from './quotes.ts'
import { ResultHashes } from './result-hashes.ts'

type Uses = CoreWith<'firstIndex' | 'gate' | 'store' | 'voters', 'delivery' | 'observer' | 'past'>

export class OwnResults {
  readonly hashes = new ResultHashes()
  readonly quotes = new Quotes()
  readonly digest: OwnDigest
  /** The newest entry that has skipped a command, or 0. */
  lastSkipIndex = 0
  readonly #core: Uses
  /** The first command that a replay has answered differently while the instance was not deterministic. */
  #warnedAt: number | null = null
  /** The same while it was deterministic. */
  #stoppedAt: number | null = null
  /** The hashes through this index are forgotten. */
  #clearedIndex = 0
  /** The lowest index whose hash a replay has added or changed since `takeChangedIndex`. */
  #changedIndex: number | null = null
  /** The first skipped command that the state holds. */
  #skippedIndex: number | null = null
  #seen: 'no-results' | 'only-null' | 'on' = 'no-results'
  #hasFailed = false

  constructor(core: Uses) {
    this.#core = core
    this.digest = new OwnDigest(core)
    this.guard(() => {
      const past = core.options.past?.load() ?? null
      if (past === null) return
      this.hashes.load(past.hashes)
      this.#stoppedAt = past.stoppedAt
    })
  }

  get isOn(): boolean {
    return this.#core.gate.isCompared && !this.#hasFailed
  }

  get state(): ComparisonState {
    return this.#hasFailed ? 'failed' : !this.isOn ? 'off' : this.#skippedIndex === null ? this.#seen : 'skipped'
  }

  get pastDifference(): PastDifference | null {
    const { stoppedAt } = this
    const warnedAt = this.#ifCurrent(this.#warnedAt)
    if (stoppedAt === null) return warnedAt === null ? null : { index: warnedAt, isStopped: false }
    return { index: stoppedAt, isStopped: true, ...(warnedAt !== null && { earlierIndex: warnedAt }) }
  }

  get stoppedAt(): number | null {
    return this.#ifCurrent(this.#stoppedAt)
  }

  #ifCurrent(index: number | null): number | null {
    return this.isOn && index !== null && index > this.#core.gate.instance.clearedIndex ? index : null
  }

  /** A bug in the comparison would hit all nodes at the same command. So it ends only the comparison. */
  guard(run: () => void): void {
    if (!this.isOn) return
    try {
      run()
    } catch (error) {
      this.#hasFailed = true
      const sentence = `Cannot compare the application until this node restarts: ${messageOf(error)}. Report this as a bug`
      this.#core.options.observer.event({ type: 'instancesCompared', outcome: 'failed', index: 0, sentence })
    }
  }

  /** See InstanceRules.compare. */
  add(commands: readonly Entry[], results: readonly string[], isDeterministic: boolean): void {
    this.guard(() => {
      this.#followClearing()
      if (this.#skippedIndex === null) this.#hash(commands, results, isDeterministic)
      this.quotes.add(commands, results)
      if (this.#seen !== 'on') this.#seen = results.every((result) => result === 'null') ? 'only-null' : 'on'
    })
  }

  #hash(commands: readonly Entry[], results: readonly string[], isDeterministic: boolean): void {
    const { hashes } = this
    const { voters, options } = this.#core
    const isOnlyVoter = voters.length === 1 && voters[0] === options.id
    for (let at = 0; at < commands.length; at++) {
      const { index } = commands[at] as Entry
      const result = results[at] as string
      const hash = crc32(result)
      const isReplay = index <= hashes.lastIndex
      if (index <= this.#clearedIndex || (isReplay && hash === hashes.hashAt(index))) continue
      if (isReplay && hashes.isShared(index)) {
        this.#differsFromPast(index, result, isDeterministic)
        // The later results come from a wrong state. They would cause a finding that no restart ends.
        if (isDeterministic) return
        continue
      }
      if (isReplay) this.#changedIndex = Math.min(this.#changedIndex ?? index, index)
      hashes.set(index, hash)
      if (isOnlyVoter) hashes.confirm(index, 0)
    }
  }

  #differsFromPast(index: number, result: string, isDeterministic: boolean): void {
    if (this.pastDifference !== null && !isDeterministic) return
    const { delivery, observer } = this.#core.options
    const kept = delivery?.answerTo(index)
    this.quotes.pinReplay(index, result, kept?.type === 'known' ? kept.json : null)
    if (isDeterministic) this.#setStop(index)
    else this.#warnedAt = index
    const sentence = `On a replay, the application answered command ${index} differently than before`
    observer.event({ type: 'instancesCompared', outcome: 'replay-differs', index, sentence })
  }

  /** The application has reported its position. Before the command that differed, its next replay is compared again. */
  located(position: number): void {
    this.digest.located(position)
    if (this.#skippedIndex !== null && position < this.#skippedIndex) {
      this.#forgetFrom(this.#skippedIndex)
      this.#skippedIndex = null
    }
    if (position < (this.#warnedAt ?? 0)) this.#warnedAt = null
    if (position < (this.#stoppedAt ?? 0)) this.#setStop(null)
  }

  /** The application has the state of another instance now, so its own earlier results say nothing about it. */
  replaced(): void {
    this.#forgetFrom(1)
    this.#skippedIndex = null
    this.#warnedAt = null
    this.#setStop(null)
  }

  /**
   * After a forced skip of an applied command, the state no longer follows from the log. Its results must not outvote
   * an instance that has skipped the command, and must not become a past from which a right replay differs.
   */
  skipped(index: number): void {
    this.lastSkipIndex = this.#core.store.appliedIndex
    if (this.hashes.hashAt(index) === null) return
    this.#forgetFrom(index + 1)
    this.#skippedIndex = Math.min(this.#skippedIndex ?? index, index)
  }

  takeChangedIndex(): number | null {
    const index = this.#changedIndex
    this.#changedIndex = null
    return index
  }

  tick(): void {
    this.#followClearing()
    this.hashes.trim(this.#core.firstIndex)
  }

  /** Saves the past for the next start. Never rejects. */
  async save(): Promise<void> {
    const { past } = this.#core.options
    if (!this.isOn || this.hashes.lastIndex === 0) return
    const { bytes: hashes } = this.hashes.encode(0, this.hashes.lastIndex, Number.POSITIVE_INFINITY)
    await past?.save({ hashes, stoppedAt: this.#stoppedAt })
  }

  #followClearing(): void {
    const { clearedIndex } = this.#core.gate.instance
    if (clearedIndex <= this.#clearedIndex) return
    this.#clearedIndex = clearedIndex
    this.hashes.forget(1, clearedIndex)
    if ((this.#skippedIndex ?? 0) <= clearedIndex) this.#skippedIndex = null
    if (this.stoppedAt === null) this.#setStop(null)
  }

  #forgetFrom(index: number): void {
    this.hashes.forget(index, this.hashes.lastIndex)
    this.#changedIndex = Math.min(this.#changedIndex ?? index, index)
  }

  /** A stop is saved at once. Otherwise a crash of this node would let the wrong state continue. */
  #setStop(index: number | null): void {
    const wasStopped = this.#stoppedAt !== null
    this.#stoppedAt = index
    if (index !== null) void this.save()
    else if (wasStopped) void this.#core.options.past?.save(null)
  }
}
