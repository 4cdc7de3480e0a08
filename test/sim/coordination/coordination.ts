// The part of a history that uses sessions, locks, queues and schedules. After the faults, all their work must end
// within a bound, and leave no session behind.

import { isVoter } from '../../../src/server/raft/configuration.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Member } from '../member.ts'
import { exceededLimit } from '../model/jobs/adding.ts'
import { reports } from '../problems.ts'
import { type Profile, pausesSchedules, sessionFaultKinds, workflowSeedStep } from '../profile.ts'
import { epochMs } from '../world/clock.ts'
import type { Network } from '../world/network.ts'
import { Applications } from './applications.ts'
import { Beliefs } from './beliefs.ts'
import { SessionFaults } from './faults.ts'
import { JobProducer } from './job-producer.ts'
import { produceLines } from './line-producer.ts'
import { Producer } from './producer.ts'
import { pauseSchedules } from './schedule-pauses.ts'
import { lastSignalsOf, Signaller } from './signaller.ts'
import { lockNames, queueNames, type Stage, storeCommand } from './stage.ts'
import { deletionOfUnreadJobs, WorkflowProducer } from './workflow-producer.ts'

/** Enough for the last fault of a client, an election, a snapshot transfer, and the 10 s of a session. */
const boundMs = 60_000
/** The time of the log may be so far ahead of the clocks without a warning. */
const unreportedMs = 60_000
/** A queue with a rate starts one job per second. */
const perJobMs = 2000
/** A job with steps has up to four attempts, three children and two pauses. */
const perFlowMs = 20_000

/** See gaining.ts. */
interface Lags {
  readonly isGaining: () => boolean
  readonly outpaced: () => readonly string[]
}

export class Coordination {
  readonly beliefs: Beliefs
  readonly faults: SessionFaults
  readonly #stage: Stage
  readonly #applications: Applications
  readonly #producer: Producer

  constructor(stage: Stage, network: Network) {
    this.#stage = stage
    this.beliefs = new Beliefs(stage)
    this.#applications = new Applications(stage, this.beliefs)
    this.faults = new SessionFaults(stage, network, this.#applications)
    this.#producer = new Producer(stage)
  }

  start({ seed, faults }: Profile): void {
    void this.#applications.supervise()
    void this.#producer.run()
    void new JobProducer(this.#stage).run()
    if (this.#stage.hasTakers) void produceLines(this.#stage)
    void new Signaller(this.#stage).run()
    if (seed % workflowSeedStep === 0) void new WorkflowProducer(this.#stage, seed % (3 * workflowSeedStep) === 0).run()
    if (pausesSchedules(seed)) void pauseSchedules(this.#stage)
    for (const kind of sessionFaultKinds) if (faults.has(kind)) void this.faults.inject(kind)
    const { world } = this.#stage
    if (faults.has('mixed-versions'))
      this.#stage.after(world.nature, 5000, () => this.faults.restartAll(world.random('upgrade')))
  }

  heal(): void {
    const { world, members } = this.#stage
    this.#stage.isHealed = true
    for (const { clock } of members) clock.jump(epochMs + world.trueMs - clock.unixMs)
  }

  /** Runs the world until the work is complete. `core` are the healthy members. */
  complete(core: readonly Member[], lags: Lags): void {
    const { model } = this.#stage
    this.#applications.hosts = core
    if (core[0] !== undefined) this.#completeWork(core[0], lags)
    this.#applications.hosts = []
    this.#await('sessions of dead processes end', boundMs, () => [
      ...model.sessions,
      ...this.#applications.all.map(({ owner }) => owner.name),
    ])
  }

  #completeWork(member: Member, { isGaining, outpaced }: Lags): void {
    const { model, world } = this.#stage
    const { timestampMs } = model.now
    const send = (command: TableCommand) => void this.#stage.propose(member, [storeCommand(command)])
    const wantedLocks = () => {
      const { all } = this.#applications
      const wanted = lockNames.filter((lock) => all.length === 0 || all.some(({ served }) => !served.has(lock)))
      const slow = outpaced()
      const waiting = all.filter(({ served }) => lockNames.some((lock) => !served.has(lock)))
      if (waiting.length > 0 && waiting.every(({ member }) => slow.includes(member.id)) && world.excuse('slow link'))
        return []
      return wanted.map((lock) => model.locks.holderOf(lock) ?? lock)
    }
    this.#await('every lock is granted', boundMs, wantedLocks, isGaining)
    this.#awaitTimeOfLog(member)
    this.#await('every due time runs', boundMs, () => {
      const hasRoom = (queue: string) =>
        model.hasRoom(1) && exceededLimit(model.queue(queue), { jobs: 1, bytes: 1 }) === null
      for (const { name, nextMs, job, isPaused } of model.schedules.all.values())
        if (nextMs > timestampMs || (job !== null && !hasRoom(job.queue))) send({ op: 'unschedule', name })
        else if (isPaused) send({ op: 'resume', schedule: name })
      return [...model.schedules.all.values()]
    })
    const openJobs = () => queueNames.flatMap((queue) => model.queue(queue).open)
    const workMs = openJobs().reduce((sum, { json }) => sum + (/^"(work)?flow/.test(json) ? perFlowMs : perJobMs), 0)
    this.#await('every job runs', boundMs + workMs, () => {
      for (const queue of queueNames)
        if (model.queue(queue).settings.paused) send({ op: 'configure', queue, settings: { paused: false } })
      const list = openJobs().flatMap((job) => lastSignalsOf(job) ?? [])
      for (const transaction of list) send({ op: 'transactions', list: [transaction] })
      const deletion = deletionOfUnreadJobs(model)
      if (deletion !== undefined) send(deletion)
      const spare = this.#spareJob()
      if (spare !== undefined) send({ op: 'remove-job', ...spare })
      return openJobs()
    })
    this.#await('every key expires', boundMs, () => [...this.#producer.watchedKeys])
  }

  /**
   * Timestamps never go back, so delays and schedules stand still until the clocks have reached the last one. The
   * operator must be warned of a long wait. The machines then sleep through it, because it may take years.
   */
  #awaitTimeOfLog(member: Member): void {
    const { world, model } = this.#stage
    const aheadMs = () => model.now.timestampMs - this.#unixMsOfVoters()
    this.#await('a frozen time is reported', boundMs, () =>
      aheadMs() <= unreportedMs || reports(member.node, 'time-ahead') ? [] : [member.id],
    )
    if (aheadMs() > unreportedMs) {
      world.reached('frozen time reported')
      world.suspendedMs += aheadMs()
    } else world.run(world.nowMs + Math.max(aheadMs(), 0) / world.pace, () => false)
  }

  /** The median of the running voters' clocks. A single wrong clock does not stop the timestamps. */
  #unixMsOfVoters(): number {
    const { members, invariants } = this.#stage
    const voters = members.filter(({ id, isRunning }) => isRunning && isVoter(invariants.configuration, id))
    const times = voters.map(({ clock }) => clock.unixMs).sort((a, b) => a - b)
    return times[times.length >> 1] ?? Number.POSITIVE_INFINITY
  }

  /**
   * Beyond the reserve, workers keep their outcomes until an operator makes room.
   * A queue with `onFailure` may wait, too. Returns the job that the operator gives up for that.
   */
  #spareJob(): { readonly queue: string; readonly id: string } | undefined {
    const { model } = this.#stage
    const jobs = queueNames.flatMap((queue) => [...model.queue(queue).jobs.values()])
    const isRefused = jobs.some(({ run }) => (run?.refusedMs ?? null) !== null)
    const hasOnFailure = queueNames.some((queue) => model.queue(queue).settings.onFailure !== null)
    if (model.hasReserve || !(isRefused || hasOnFailure)) return undefined
    const [spare] = ['failed', 'done', 'cancelled', 'queued', 'blocked', 'running'].flatMap((wanted) =>
      jobs.filter(({ state }) => state === wanted),
    )
    if (spare !== undefined) this.#stage.world.excuse('full store')
    return spare && { queue: spare.queue, id: spare.id }
  }

  /** Runs the world until nothing remains. */
  #await(invariant: string, withinMs: number, remaining: () => readonly unknown[], isGaining = () => false): void {
    const { world } = this.#stage
    let endMs = world.trueMs + withinMs
    for (
      let left = remaining();
      left.length > 0 && world.violation === null && world.applies(invariant);
      left = remaining()
    ) {
      if (isGaining()) endMs = Math.max(endMs, world.trueMs + 20_000)
      if (world.trueMs >= endMs) world.violated(invariant, `after ${withinMs} ms: ${JSON.stringify(left.slice(0, 3))}`)
      world.run(world.nowMs + 500 / world.pace, () => false)
    }
  }
}
