// The tasks of a session that want locks. After `lost`, a task may work on for all the time that it was promised
// before, and may never release the lock.

import type { GrantedLock, SessionEvent } from '../../../src/server/node/contract.ts'
import type { Session } from './session.ts'
import { isRefused, lockNames } from './stage.ts'

interface Task {
  readonly lock: string
  readonly claim: string
  /** 0 while it waits. */
  fencingToken: number
  /** When the lock is lost: the end of the last promise before that. */
  lostUntilMs: number | null
}

const stepMs = 250

export class Holder {
  readonly #session: Session
  /** By claim. */
  readonly #tasks = new Map<string, Task>()

  constructor(session: Session) {
    this.#session = session
  }

  get validLocks(): readonly GrantedLock[] {
    const { stage, untilMs, process } = this.#session
    const held = [...this.#tasks.values()].filter(({ fencingToken }) => fencingToken > 0)
    const valid = held.filter(({ lostUntilMs }) => stage.world.trueMs < (lostUntilMs ?? untilMs))
    if (valid.length < held.length && process.owner.isPaused) stage.world.excuse('paused holder')
    return valid
  }

  start(): void {
    for (const lock of lockNames) void this.#keepClaiming(lock)
  }

  hear(event: SessionEvent): void {
    const { untilMs, stage } = this.#session
    if (event.type === 'synced') {
      for (const task of this.#tasks.values()) {
        const isListed = event.locks.some(
          (held) => held.claim === task.claim && held.fencingToken === task.fencingToken,
        )
        if (task.fencingToken === 0) void this.#claim(task, true)
        else if (!isListed) task.lostUntilMs ??= untilMs
      }
    }
    if (event.type !== 'held' && event.type !== 'lost') return
    const task = this.#tasks.get(event.claim)
    if (task === undefined) this.#release(event)
    else if (event.type === 'lost') {
      task.lostUntilMs ??= untilMs
      if (event.reason === 'revoked') stage.world.reached('lock revoked')
      if (event.reason === 'unconfirmed') stage.world.reached('lock lost in doubt')
    } else if (task.lostUntilMs === null) task.fencingToken ||= event.fencingToken
    else this.#release(task)
  }

  async #keepClaiming(lock: string): Promise<void> {
    const session = this.#session
    const { stage, process } = session
    while (!session.isOver && !process.served.has(lock)) {
      const task = { lock, claim: stage.unique('c'), fencingToken: 0, lostUntilMs: null }
      this.#tasks.set(task.claim, task)
      await this.#attempt(task)
      const hangs = task.lostUntilMs !== null && !stage.isHealed && process.random.chance(0.5)
      if (!hangs) this.#release(task)
      await session.sleep(stage.isHealed ? stepMs : process.random.between(0, 6000))
    }
  }

  async #attempt(task: Task): Promise<void> {
    const session = this.#session
    const { stage } = session
    const { random, served } = session.process
    const goesOn = () => !session.isOver && task.lostUntilMs === null
    if (isRefused(await this.#claim(task, stage.isHealed || random.chance(0.85)), 'lock-held')) return
    for (let leftMs = random.pick([2000, 60_000, 60_000]); goesOn() && task.fencingToken === 0; leftMs -= stepMs) {
      if (leftMs <= 0 && !stage.isHealed) return
      await session.sleep(stepMs)
    }
    for (let leftMs = random.pick([500, 4000, 25_000]); goesOn() && leftMs > 0 && !stage.isHealed; leftMs -= stepMs)
      await session.sleep(stepMs)
    if (stage.isHealed && this.validLocks.includes(task)) served.add(task.lock)
    // The last write of the work. After `lost`, only the token stops it.
    const conditions = [{ op: 'lock', lock: task.lock, token: task.fencingToken }] as const
    const changes = [{ op: 'set', key: `under/${task.lock}`, json: `"${task.claim}"` }] as const
    void session.insist({ op: 'transactions', list: [{ conditions, changes }] }, () => !stage.isHealed)
  }

  #claim(task: Task, waits: boolean) {
    const { lock, claim } = task
    const isWanted = () => this.#tasks.has(claim) && task.fencingToken === 0 && !this.#session.isOver
    return this.#session.insist({ op: 'lock', lock, claim, session: this.#session.id, waits }, isWanted)
  }

  #release({ lock, claim }: GrantedLock): void {
    this.#tasks.delete(claim)
    void this.#session.insist({ op: 'unlock', lock, claim, session: this.#session.id })
  }
}
