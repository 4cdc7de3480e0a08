// A node sleeps until the earliest deadline of its duties. So a duty must never find work before the time that it has
// named, and a tick must come by then. This checks every tick, and gives each node extra ticks at random times.
// It judges the node's timer by the time for which it is set, so pauses and late event loops need no exemption.

import { MemberChanges } from '../../src/server/node/members/member-changes.ts'
import { Roster } from '../../src/server/node/members/roster.ts'
import type { NodeOptions } from '../../src/server/node/node.ts'
import { IndexWaits } from '../../src/server/node/reads/index-waits.ts'
import { LeftSessions } from '../../src/server/node/services/sessions/left-sessions.ts'
import { type Duty, never } from '../../src/server/node/shared/duty.ts'
import { Loop } from '../../src/server/node/wiring/loop.ts'
import { LeaderChanges } from '../../src/server/node/writes/leader-changes.ts'
import type { Random } from './world/random.ts'
import type { World } from './world/world.ts'

/** A node does not show its loop, so the check attaches itself when the loop starts. */
const checks = new WeakMap<NodeOptions, (loop: Loop) => void>()
/** Each loop, by the one of its parts that its node shows. */
export const loopsBySessions = new WeakMap<object, Loop>()
const { start } = Loop.prototype
Loop.prototype.start = function (this: Loop) {
  loopsBySessions.set(this.parts.sessions, this)
  checks.get(this.core.options)?.(this)
  return start.call(this)
}

let timedOutReads = 0
const { update } = IndexWaits.prototype
IndexWaits.prototype.update = function (this: IndexWaits, reached, nowMs) {
  const hasTimedOut = update.call(this, reached, nowMs)
  if (hasTimedOut) timedOutReads++
  return hasTimedOut
}

/** These may propose an entry at a regular tick, without having named a deadline. */
const housekeepers = [LeaderChanges, Roster, MemberChanges, LeftSessions]

/** Returns the same options. */
export function withDeadlineChecks(world: World, random: Random, options: NodeOptions): NodeOptions {
  checks.set(options, (loop) => {
    const deadlines = new Deadlines(world, loop)
    const tickLater = () =>
      options.clock.after(random.exponential(5 * options.raft.heartbeatIntervalMs), () => {
        if (loop.core.state === 'stopped') return
        deadlines.checkSleep()
        loop.ticks.isDue = true
        loop.core.schedule()
        tickLater()
      })
    tickLater()
  })
  return options
}

class Deadlines {
  readonly #world: World
  readonly #loop: Loop
  readonly #effects: Effects
  /** The timer of the next tick, until it ends or is cancelled. */
  #timer: { readonly atMs: number } | null = null
  #awaitsTurn = false
  #isPlanning = false
  #isTicking = false
  /** The last tick must be followed by another one at this time, even if no duty is due. */
  #regularMs = never
  /** What the node knew when it last asked its duties. No event tells it of a change. */
  #planned = { wallOffsetMs: 0, isFull: false }
  /** Duties that are due, and through whose deadline the node would have slept without the extra tick. */
  #overslept: readonly Duty[] = []

  constructor(world: World, loop: Loop) {
    this.#world = world
    this.#loop = loop
    this.#effects = new Effects(loop)
    this.#watchLoop()
    this.#watchTimer()
    for (const duty of loop.ticks.duties) this.#watchDuty(duty)
  }

  /** Call it between two turns. */
  checkSleep(): void {
    const { core, ticks } = this.#loop
    if (core.state === 'new' || this.#awaitsTurn) return
    const nowMs = core.options.clock.monotonicMs()
    const wakesMs = this.#timer?.atMs ?? never
    // Timers count whole milliseconds.
    const slackMs = ticks.intervalMs + 2
    if (wakesMs === never || wakesMs > this.#regularMs + slackMs)
      this.#violated('a tick comes in time', `the regular tick is ${wakesMs - nowMs} ms away`)
    if (wakesMs <= nowMs + slackMs) return
    const running = ticks.duties.filter(({ runsOn }) => runsOn === 'every node' || core.raft.role.name === 'leader')
    this.#overslept = running.filter((duty) => (duty.dueMs?.(nowMs) ?? never) <= nowMs)
    if (this.#overslept.length > 0 && this.#hasSilentChange(nowMs) && this.#world.excuse('regular tick'))
      this.#overslept = []
  }

  #hasSilentChange(nowMs: number): boolean {
    const { core } = this.#loop
    const { wallOffsetMs, isFull } = this.#planned
    const hasClockMoved = core.raft.role.name === 'leader' && core.unixMs() - nowMs > wallOffsetMs + 1
    return hasClockMoved || core.options.storage.isFull !== isFull
  }

  #watchLoop(): void {
    const loop = this.#loop
    const { core, ticks, parts } = loop
    const { heartbeatIntervalMs, electionTimeoutMinMs } = core.options.raft
    const schedule = core.schedule.bind(core)
    core.schedule = () => {
      this.#awaitsTurn = true
      schedule()
    }
    const turn = loop.turn.bind(loop)
    loop.turn = () => {
      this.#awaitsTurn = false
      turn()
    }
    const run = ticks.run.bind(ticks)
    ticks.run = (nowMs) => {
      this.#effects.takeChange()
      this.#isTicking = true
      run(nowMs)
      this.#isTicking = false
      this.#overslept = []
      this.#regularMs = nowMs + 1.5 * (parts.fetcher.source ? electionTimeoutMinMs : heartbeatIntervalMs)
    }
    const plan = ticks.plan.bind(ticks)
    ticks.plan = (nowMs) => {
      this.#isPlanning = true
      plan(nowMs)
      this.#isPlanning = false
      if (ticks.isNear(nowMs)) return
      this.#planned.isFull = core.options.storage.isFull
      if (core.raft.role.name === 'leader') this.#planned.wallOffsetMs = core.unixMs() - nowMs
    }
  }

  #watchTimer(): void {
    const { clock } = this.#loop.core.options
    const after = clock.after.bind(clock)
    clock.after = (delayMs, run) => {
      if (!this.#isPlanning) return after(delayMs, run)
      const timer = { atMs: clock.monotonicMs() + delayMs }
      this.#timer = timer
      const ending = (action: () => void) => () => {
        if (this.#timer === timer) this.#timer = null
        action()
      }
      return ending(after(delayMs, ending(run)))
    }
  }

  #watchDuty(duty: Duty): void {
    const { name } = duty.constructor
    const isHousekeeper = housekeepers.some((kind) => duty instanceof kind)
    const tick = duty.tick.bind(duty)
    duty.tick = (nowMs) => {
      // A duty may also call its own tick.
      if (!this.#isTicking) this.#effects.takeChange()
      const earlyMs = (duty.dueMs?.(nowMs) ?? never) - nowMs
      tick(nowMs)
      const change = this.#effects.takeChange()
      if (change === null || (earlyMs <= 1 && !this.#overslept.includes(duty))) return
      if (isHousekeeper && change === 'a proposal') this.#world.excuse('regular tick')
      else if (earlyMs <= 1) this.#violated('a tick comes in time', `${name} was due for ${change}, but the node slept`)
      else
        this.#violated('a duty names its deadline in time', `${name} caused ${change} ${earlyMs} ms before it was due`)
    }
  }

  #violated(invariant: string, what: string): void {
    this.#world.violated(invariant, `${this.#loop.core.options.id}: ${what}`)
  }
}

/** What a user or a peer would notice. It is asked after every duty, so it allocates only after a change. */
class Effects {
  readonly #loop: Loop
  #seen = { role: '', beat: 0, successor: null as unknown, lastIndex: 0, proposals: 0, timedOutReads, isStalled: false }

  constructor(loop: Loop) {
    this.#loop = loop
  }

  /** Names a change since the last call. */
  takeChange(): string | null {
    const { core, parts } = this.#loop
    const { role, log } = core.raft
    const beat = role.name === 'leader' ? role.round : role.electionDeadlineMs
    const successor = role.name === 'leader' && role.transfer?.to
    const { lastIndex } = log
    const proposals = parts.proposals.size
    const { isStalled } = parts.diskWatch.status
    const seen = this.#seen
    let change: string
    if (timedOutReads !== seen.timedOutReads || proposals < seen.proposals) change = 'a timeout'
    else if (isStalled !== seen.isStalled) change = 'news of the disk'
    else if (lastIndex !== seen.lastIndex || proposals > seen.proposals) change = 'a proposal'
    else if (role.name !== seen.role || successor !== seen.successor) change = 'a change of leadership'
    else if (beat !== seen.beat) change = 'a heartbeat or an election'
    else return null
    this.#seen = { role: role.name, beat, successor, lastIndex, proposals, timedOutReads, isStalled }
    return change
  }
}
