// Runs the same programs for four teams, each with its own queue, on two drivers. In each round, the drivers run one
// release each, until every job waits. Release 2 has the edit, and release 3 repairs what has held a job.

import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../../../../../scripts/harness/until.ts'
import { type Client, createClient, type Queue } from '../../../../../src/js/client/client.ts'
import type { Random } from '../../../random.ts'
import type { Driver, Scope } from '../../protocol.ts'
import type { Scene } from '../../scene.ts'
import { hour } from '../steps.ts'
import { type Effect, steer } from './handler.ts'
import {
  type Block,
  mayOverlap,
  order,
  type Program,
  randomProgram,
  repaired,
  withoutLooseBranches,
} from './programs.ts'

type Release = 1 | 2 | 3

/** The version that each team declares in each release. */
const versions = {
  unchanged: { 1: undefined, 2: undefined, 3: undefined },
  careful: { 1: 1, 2: 2, 3: 3 },
  forgetful: { 1: undefined, 2: undefined, 3: 2 },
}
export type Team = keyof typeof versions
export const teams = Object.keys(versions) as Team[]

export interface Round {
  readonly releases: readonly Release[]
  /** The first driver is killed within the work of a step. */
  readonly crashes?: boolean
}

interface Hold {
  readonly reason: string
  readonly isRepaired: boolean
  /** The machine was so busy that a branch may have taken a second for its next call. */
  readonly mayBeLate: boolean
  /** The job has run loose branches, and one of them has reached a step after a failure. */
  readonly isOverlap: boolean
}

/** One job. Its id is its position among all trials. */
export interface Trial {
  readonly team: Team
  readonly program: Program
  readonly effects: Effect[]
  readonly holds: Hold[]
  wasGivenBack: boolean
  isDone: boolean
}

const slots = 30
/** A branch makes its next call within two exchanges with its driver. Faster ones cannot add up to a second. */
const slowExchangeMs = 250

export class Site {
  readonly trials: Trial[] = []
  readonly #scene: Scene
  readonly #name: string
  readonly #random: Random
  readonly #raft: Client
  readonly #drivers: Driver[] = []
  readonly #killed = new Set<Driver>()
  #worksUntilCrash = 0
  #wasSlow = false

  constructor(scene: Scene, name: string, random: Random) {
    this.#scene = scene
    this.#name = name
    this.#random = random
    this.#raft = createClient({ url: scene.url })
  }

  async run({ releases, crashes }: Round, { newJobs }: { readonly newJobs: number }): Promise<void> {
    await this.#eachQueue((queue) => queue.configure({ paused: true, attempts: 10, minBackoff: 0, keepResults: '1h' }))
    await this.#endWaits()
    if (this.trials.length === 0) await this.#add([order])
    await this.#add(Array.from({ length: newJobs }, () => randomProgram(this.#random)))
    this.#worksUntilCrash = crashes ? 1 + this.#random.integer(8) : 0
    await this.#work(releases)
    await this.#eachQueue(async (queue) => {
      for await (const { id, state, held } of queue.list()) {
        const trial = this.#trial(id)
        const mayBeLate = this.#wasSlow && trial.program.before.parts.some(({ kind }) => kind === 'together')
        trial.isDone = state === 'done'
        if (held?.forNewerWorker) trial.wasGivenBack = true
        else if (held) {
          const isRepaired = releases.includes(3)
          const isOverlap = !(isRepaired && hasOverlapped(trial)) && isDueToOverlap(trial.program, held.reason)
          trial.holds.push({ reason: held.reason, isRepaired, mayBeLate, isOverlap })
        }
      }
    })
  }

  async close(): Promise<void> {
    for (const driver of this.#drivers) this.#kill(driver)
    await this.#raft.close()
  }

  async #add(programs: readonly Program[]): Promise<void> {
    await this.#eachQueue((queue, team) =>
      Promise.all(
        programs.map((program) => {
          const count = this.trials.push({ team, program, effects: [], holds: [], wasGivenBack: false, isDone: false })
          return queue.add(null, { id: String(count - 1) })
        }),
      ),
    )
  }

  async #endWaits(): Promise<void> {
    await this.#eachQueue((queue) => queue.runAllNow({ state: 'delayed' }))
    const children = this.#raft.queue<{ id: string; name: string }>(this.#name)
    for await (const { data } of children.list({ state: 'waiting' }))
      if (data !== undefined) this.#trial(data.id).effects.push({ name: data.name, isInDoubt: false })
    const worker = children.work(() => {}, { slots, stopOnSignals: false })
    await until('the children to end', () => isIdle(children))
    await worker.stop()
  }

  async #work(releases: readonly Release[]): Promise<void> {
    const drivers = await Promise.all(releases.map((_, at) => this.#driver(at)))
    const workers = drivers.flatMap((driver, at) =>
      teams.map((team) => {
        const [queue, release] = [`${this.#name}-${team}`, releases[at] as Release]
        return {
          driver,
          queue,
          release,
          call: driver.begin('work', { queue, slots, version: versions[team][release] }),
        }
      }),
    )
    await this.#hasSlots(slots * drivers.length)
    this.#wasSlow = false
    await this.#eachQueue((queue) => queue.configure({ paused: false }))
    const errors: unknown[] = []
    let running = 0
    const untilIdle = async () => {
      await until('every job to wait', async () => {
        for (const { driver, release, call } of workers)
          for (const scope of call.scopes.splice(0)) {
            running++
            void this.#handle(scope, driver, release)
              .catch((error) => this.#killed.has(driver) || errors.push(error))
              .then(() => running--)
          }
        if (errors.length > 0) throw errors[0]
        return running === 0 && (await this.#eachQueue(isIdle)).every(Boolean)
      })
    }
    await untilIdle()
    // A hold or a backoff may end at any time, and its job would then keep the worker from stopping.
    await this.#eachQueue((queue) => queue.configure({ paused: true }))
    await untilIdle()
    await Promise.all(workers.map(({ driver, queue }) => this.#killed.has(driver) || driver.call('stop', { queue })))
    await this.#hasSlots(0)
  }

  async #handle(scope: Scope, driver: Driver, release: Release): Promise<void> {
    const { id } = scope.given
    const trial = this.#trial(id)
    const code = await codeOf(trial, release, scope)
    await steer(scope, release === 3 && hasOverlapped(trial) ? withoutLooseBranches(code) : code, {
      driver,
      // No deployment follows the last release, so its sleeps need not outlast the round.
      sleepMs: release === 3 ? 1 : hour,
      childOf: (name) => ({ queue: this.#name, data: { id, name } }),
      onEffect: (effect) => {
        if (this.#killed.has(driver)) return
        trial.effects.push(effect)
        if (driver === this.#drivers[0] && --this.#worksUntilCrash === 0) this.#kill(driver)
      },
    })
  }

  async #driver(at: number): Promise<Driver> {
    const known = this.#drivers[at]
    if (known !== undefined && !this.#killed.has(known)) return known
    const driver = await this.#scene.start()
    this.#drivers[at] = driver
    void this.#watchSpeed(driver)
    return driver
  }

  async #watchSpeed(driver: Driver): Promise<void> {
    while (!driver.hasEnded) {
      const startMs = performance.now()
      await pause(25)
      // The driver refuses an unknown call without asking the node.
      await driver.call('nothing').catch(() => {})
      if (performance.now() - startMs > slowExchangeMs) this.#wasSlow = true
    }
  }

  #kill(driver: Driver): void {
    this.#killed.add(driver)
    driver.signal('SIGKILL')
  }

  async #hasSlots(count: number): Promise<void> {
    await this.#eachQueue((queue) => until(`${count} slots`, async () => (await queue.info()).slots === count))
  }

  #eachQueue<Value>(act: (queue: Queue, team: Team) => Promise<Value>): Promise<Value[]> {
    return Promise.all(teams.map((team) => act(this.#raft.queue(`${this.#name}-${team}`), team)))
  }

  #trial(id: unknown): Trial {
    return this.trials[Number(id)] as Trial
  }
}

async function codeOf({ team, program }: Trial, release: Release, scope: Scope): Promise<Block> {
  if (release === 1 || team === 'unchanged') return program.before
  if (Number(scope.given.version) >= 2) return program.after
  if (team === 'careful') return program.before
  if (release === 2) return program.after
  return await repaired(program, (name) => scope.call('saved', { name }))
}

function isDueToOverlap({ before, after }: Program, reason: string): boolean {
  const step = /^a branch has reached "(.+)" while other code handles a failed step$/.exec(reason)?.[1]
  return step !== undefined && (mayOverlap(before, step) || mayOverlap(after, step))
}

export const hasOverlapped = ({ holds }: Trial) => holds.some(({ isOverlap }) => isOverlap)

async function isIdle(queue: Pick<Queue, 'info'>): Promise<boolean> {
  const { waiting, running, settings } = await queue.info()
  return running === 0 && (waiting === 0 || settings.paused)
}
