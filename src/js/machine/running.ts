// One instance of a machine: its replica behind the hooks, and the calls of the application through the client.

import { type MachineReport, reportLimits } from '../../common/machine-report.ts'
import { defaultTimeoutMs } from '../client/calls/caller.ts'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { reporterOf } from '../client/calls/reports.ts'
import { type Client, createClient } from '../client/client.ts'
import { ownError } from '../client/error.ts'
import { unroundedJson } from '../client/exact-json.ts'
import { beginDigestKey } from '../client/hooks/background-digest.ts'
import { reportKey } from '../client/hooks/machine.ts'
import { type CommandMeta, createHooks, type Hooks } from '../client/hooks.ts'
import { ignoreRejections } from '../client/jobs/workflow/stray-rejections.ts'
import { Alarm } from './alarm.ts'
import { FirstCommand } from './beginning.ts'
import { clientOptions, commandOptions, limitsOf, OpenCalls, readOptions } from './calls.ts'
import type { Contents } from './contents.ts'
import { addressOf, tellDev } from './environment.ts'
import { FailureLog } from './failures.ts'
import { JobMover } from './job-mover.ts'
import { callError, type LogResult, notProposed, thrownText, tick, upgradeOf } from './log-commands.ts'
import { OutboxSweeper } from './outbox-sweeper.ts'
import type { MachineParts } from './parts.ts'
import { type Look, lookAt, Watches } from './reading.ts'
import { Replica } from './replica.ts'
import type { Rules } from './rules.ts'
import { Exports } from './snapshots/exports.ts'
import { errorsIn } from './snapshots/format.ts'
import type { CommandOptions, ReadOptions, StartOptions } from './types.ts'
import { Upgrader } from './upgrader.ts'
import { refuseNonJson } from './values.ts'

const startOptions = { port: true, host: true, secret: true, json: true, maxBodyBytes: true, ...clientOptions }

export class Running {
  readonly watches = new Watches(this)
  readonly #replica: Replica
  readonly #exported: Exports
  readonly #client: Client
  readonly #hooks: Hooks
  readonly #parts: MachineParts
  readonly #alarm: Alarm
  readonly #movers = new Map<string, JobMover>()
  readonly #sweeper: OutboxSweeper
  readonly #beginning: FirstCommand
  readonly #upgrader: Upgrader
  readonly #failures: FailureLog
  readonly #calls = new OpenCalls()
  #isLeader = false
  /** The command that is being applied. */
  #meta: CommandMeta | null = null
  /** Index of the last command in the state. */
  #position = 0
  /** See MachineReport. */
  #upgradedAt: number | null = null

  static async start(rules: Rules, given?: StartOptions): Promise<Running> {
    const options = refuseUnknown('start', given, startOptions)
    const { port, host } = addressOf(options)
    await tellDev(rules, options)
    const running = new Running(rules, options)
    await running.#hooks.listen(port, host).catch(async (cause: unknown) => {
      await running.close()
      const remedy =
        'The hooks need a port of their own: name a free one in APP_URL of the sidecar. ' +
        'Only one process beside each node can start the machine. In the others, call definition.connect()'
      throw new Error(`Cannot start the machine: ${thrownText(cause)}. ${remedy}.`, { cause })
    })
    running.#upgrader.wake()
    return running
  }

  private constructor(rules: Rules, options: StartOptions) {
    const { port, host, secret, json = unroundedJson, maxBodyBytes, onError, ...forClient } = options
    const report = reporterOf(onError)
    this.#failures = new FailureLog(report)
    this.#replica = new Replica(rules, {
      ran: (command, timer, thrown) => {
        if (thrown !== null) this.#failures.note({ command, timer, error: thrown.error }, this.#meta as CommandMeta)
      },
      usedLate(error) {
        // Every replay would end the process again. The filter stays, because `finally` can delay the rejection.
        ignoreRejections(error)
        report(error)
      },
      addedJob: (queue) => this.#moverOf(queue)?.added((this.#meta as CommandMeta).index),
    })
    // The default of the client would turn a number such as 1.8e18 in a result into a bigint.
    this.#client = createClient({ ...forClient, json: unroundedJson, onError: report })
    this.#parts = {
      rules,
      client: this.#client,
      replica: this.#replica,
      isLeader: () => this.#isLeader,
      catchUp: () => this.#catchUp(),
      report,
    }
    this.#alarm = new Alarm(this.#parts)
    this.#sweeper = new OutboxSweeper(this.#parts)
    this.#beginning = new FirstCommand(this.#parts)
    this.#upgrader = new Upgrader(this.#parts, this.#beginning)
    const exported = new Exports(this.#replica)
    this.#exported = exported
    this.#hooks = createHooks({
      version: rules.version,
      deterministic: true,
      [reportKey]: () => this.#describe(),
      json: { parse: (text) => json.parse(text), stringify: String },
      apply: (command, meta) => this.#apply(command, meta),
      snapshot: () => exported.snapshot(this.#failures.save()),
      [beginDigestKey]: (timing) => exported.beginDigest(timing),
      // Only a request without raft-timeout-ms gets here. Commands wait for this digest, so there is no time to lose.
      digest: async () => (await exported.beginDigest({ timeoutMs: 0 }))() as Promise<string>,
      restore: async (snapshot, position) => {
        const bytes = await snapshot.bytes()
        this.#replica.restore(bytes)
        this.#failures.restore(errorsIn(bytes))
        this.#position = position
        this.#upgradedAt = (this.#replica.contents?.version ?? 1) > 1 ? position : null
        this.watches.changed()
        this.#planWork()
      },
      leadership: ({ event }) => {
        this.#isLeader = event === 'acquired'
        this.#planWork()
      },
      onError: report,
      secret,
      ...(maxBodyBytes !== undefined && { maxBodyBytes }),
    })
  }

  async call(name: string, args: unknown, options?: CommandOptions): Promise<unknown> {
    this.#calls.enter()
    try {
      if (options !== undefined) refuseUnknown(name, options, commandOptions)
      refuseNonJson(args, `call ${name}`, 'args')
      let command = { call: name, args }
      if (!this.#beginning.isOver || !this.#contents.names.has(name)) {
        command = structuredClone(command)
        await this.#awaitCommand(name, limitsOf(options))
      }
      const { result, index, term } = await this.#client.propose<LogResult>(command, options)
      if (result.error === undefined) return result.value
      throw callError(name, result.error, this.#failures.thrownAt(index), { index, term })
    } finally {
      this.#calls.leave()
    }
  }

  async read(look: Look, options?: ReadOptions): Promise<unknown> {
    this.#calls.enter()
    try {
      refuseUnknown('read', options, readOptions)
      if (this.#replica.contents === null) await this.#beginning.wait(options)
      await this.#catchUp(options)
      if (this.#alarm.isDue) {
        await this.#client.propose(tick, options)
        // With several addresses, another node may have answered.
        await this.#catchUp(options)
      }
      return this.peek(look)
    } finally {
      this.#calls.leave()
    }
  }

  peek(look: Look): unknown {
    return lookAt(this.#contents, look)
  }

  close(): Promise<void> {
    this.watches.close()
    this.#exported.isClosing = true
    return this.#calls.close(async () => {
      for (const chore of [this.#alarm, this.#upgrader, this.#sweeper, ...this.#movers.values()]) chore.stop()
      await Promise.all([this.#client.close(), this.#hooks.close()])
    })
  }

  get #contents(): Readonly<Contents> {
    return this.#replica.contents as Contents
  }

  #apply(command: unknown, meta: CommandMeta): string {
    const before = this.#replica.contents?.version
    this.#meta = meta
    const resultText = this.#replica.apply(command, meta.timestampMs, meta.version)
    this.#position = meta.index
    if (before !== undefined && before !== this.#contents.version) this.#upgradedAt = meta.index
    if (this.#movers.size > (this.#replica.contents?.outboxes.size ?? 0)) this.#dropMovers()
    this.#sweeper.wake()
    this.#alarm.applied(meta.timestampMs)
    this.watches.changed()
    return resultText
  }

  /** A barrier speaks of the process that the node calls. With a wrong address, that is another one. */
  async #catchUp(limits: ReadOptions = {}): Promise<void> {
    const { position = 0 } = await this.#client.barrier(limits)
    if (this.#position >= position) return
    const hasArrived = () => this.#position >= position
    if (await this.watches.until(hasArrived, limits.timeoutMs ?? defaultTimeoutMs, limits.signal)) return
    throw ownError(
      'no-delivery',
      `Cannot read: this process is at command ${this.#position}, and the instance of its node is at ${position}. ` +
        'Give the address of the node whose APP_URL names this process.',
    )
  }

  #describe(): MachineReport {
    const stuck = [...this.#movers.values()].flatMap((mover) => mover.describe() ?? [])
    return {
      ...this.#upgrader.describe(),
      // A damaged state has no known version.
      ...(this.#upgradedAt !== null && !this.#replica.isDamaged && { upgradedAt: this.#upgradedAt }),
      ...this.#failures.describe(),
      ...(stuck.length > 0 && { stuckOutboxes: stuck.slice(0, reportLimits.stuckOutboxes) }),
      usage: this.#replica.usage,
    }
  }

  #planWork(): void {
    this.#alarm.plan()
    this.#upgrader.wake()
    this.#sweeper.wake()
    for (const queue of this.#replica.contents?.outboxes.keys() ?? []) this.#moverOf(queue)?.wake()
  }

  #dropMovers(): void {
    for (const [queue, mover] of this.#movers) {
      if (this.#replica.contents?.outboxes.has(queue)) continue
      mover.stop()
      this.#movers.delete(queue)
    }
  }

  #moverOf(queue: string): JobMover | null {
    if (this.#calls.isClosing) return null
    return this.#movers.getOrInsertComputed(queue, () => new JobMover(this.#parts, queue))
  }

  /** A command that is new in this release waits for its version. The sidecar names the members that hold it back. */
  async #awaitCommand(name: string, limits: ReadOptions): Promise<void> {
    await this.#beginning.wait(limits)
    const { rules } = this.#parts
    const { names, version } = this.#contents
    if (names.has(name) || version >= rules.version) return
    await this.#client.propose(upgradeOf(rules), { ...limits, version: rules.version }).catch(notProposed)
  }
}
