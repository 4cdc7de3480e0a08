// The machines of a run, and what their operator does: add, remove and replace members, and wait for the cluster.

import { setTimeout as pause } from 'node:timers/promises'
import type { Status } from '../../../../src/js/client/client.ts'
import { messageOf } from '../../../../src/server/base/errors.ts'
import { machineMs } from '../../../tools/cluster/scenarios/actor-messages.ts'
import { LoopDisk } from '../../../tools/storage/disk/loop-device.ts'
import type { HistoryFile } from '../history.ts'
import type { Receiver } from '../programs/settings.ts'
import { Machine, type Site } from './machine.ts'
import { Network } from './network.ts'

/**
 * Time for anything that the cluster owes after a fault. The longest waits of the product are a minute before a lost
 * node is replaced, and 30 s before a failed delivery is repeated. The rest is for a busy machine.
 */
export const boundMs = 150_000

/** Waiting is pointless while a process crashes again and again. */
const maxCrashes = 5
const spareMachines = 2
const diskMiB = 48

export interface ClusterOptions extends Omit<Site, 'network' | 'peersOf' | 'neighbourOf'> {
  readonly hasDisks: boolean
  readonly program: string
}

/** The cluster did not do in time what it should. The history has the details. */
export class StuckError extends Error {}

export class Cluster {
  readonly network = new Network()
  readonly history: HistoryFile
  readonly receiver: Receiver
  readonly hasFaults: boolean
  readonly machines: Machine[] = []
  /** The machines that should be members, whether they vote or not. */
  members: readonly Machine[] = []
  /** The node with the highest term that was seen to lead. */
  leader: Machine | null = null
  readonly #log: Site['log']
  readonly #problems = new Map<Machine, string>()
  #term = 0
  #equalIndex = 0

  private constructor({ history, log, receiver, hasFaults }: ClusterOptions) {
    this.receiver = receiver
    this.hasFaults = hasFaults
    this.history = history
    this.#log = log
  }

  static async start(options: ClusterOptions): Promise<Cluster> {
    const cluster = new Cluster(options)
    const site = {
      ...options,
      network: cluster.network,
      peersOf: (machine: Machine) => cluster.#peersOf(machine),
      neighbourOf: (machine: Machine) => cluster.members.at(cluster.members.indexOf(machine) - 1) as Machine,
    }
    for (let number = 1; number <= options.nodes + spareMachines; number++) {
      // The disks end with the mount namespace.
      const disk = options.hasDisks ? await LoopDisk.make({ after() {} }, diskMiB) : null
      cluster.machines.push(new Machine(site, number, disk, options.program))
    }
    cluster.members = cluster.machines.slice(0, options.nodes)
    for (const machine of cluster.members) {
      machine.start()
      cluster.history.record('joined', machine.id, {})
    }
    return cluster
  }

  get spares(): readonly Machine[] {
    return this.machines.filter((machine) => !this.members.includes(machine))
  }

  /** Asks all members what they are, and records their problems and the leaders. */
  async observe(): Promise<readonly (Status | null)[]> {
    return await Promise.all(
      this.members.map(async (machine) => {
        const askedMs = machineMs()
        const status = await machine.client.status({ timeoutMs: 1000 }).catch(() => null)
        if (status !== null) this.#recordProblems(machine, status, askedMs)
        if (status !== null) this.#recordComparison(machine, status)
        if (status?.role !== 'leader' || !status.holdsQuorum) return status
        this.history.record('leads', machine.id, { term: status.term })
        if (status.term >= this.#term) [this.leader, this.#term] = [machine, status.term]
        return status
      }),
    )
  }

  /** Repeats the probe until it returns true. Otherwise it records why not, with the diagnosis of each member. */
  async until(what: string, probe: () => boolean | Promise<boolean>): Promise<void> {
    let failure = ''
    for (const endMs = machineMs() + boundMs; machineMs() < endMs; await pause(250)) {
      try {
        if (await probe()) return
      } catch (error) {
        const now = ` The last attempt failed: ${messageOf(error)}`
        if (now !== failure) this.#log('-', 'operator', `Waiting for ${what}.${now}`)
        failure = now
      }
      if (this.machines.some(({ sidecar }) => sidecar.crashes >= maxCrashes)) throw new StuckError(what)
    }
    const statuses = await this.observe()
    const diagnoses = this.members.map(({ id }, i) => `\n${id}: ${statuses[i]?.diagnosis ?? 'no answer'}`).join('')
    this.giveUp(`Waited ${boundMs / 1000} s for ${what}.${failure}${diagnoses}`)
  }

  /** Ends the run, because the cluster has not done what it should. */
  giveUp(what: string): never {
    this.history.record('stuck', '', { what })
    throw new StuckError(what)
  }

  /** Asks the members in turn, until one request succeeds. */
  async ask<Answer>(what: string, request: (member: Machine) => Promise<Answer>, except?: Machine): Promise<Answer> {
    const asked = this.members.filter((member) => member !== except)
    let turn = 0
    let answer: Answer | undefined
    await this.until(what, async () => {
      answer = await request(asked[turn++ % asked.length] as Machine)
      return true
    })
    return answer as Answer
  }

  async untilReady(machine: Machine): Promise<void> {
    await this.until(`${machine.id} to be a ready member`, async () => {
      const { members } = await machine.client.status()
      const role = members.find(({ self }) => self)?.role ?? 'joining'
      return role !== 'joining' && (await machine.client.ready()).ready
    })
    this.history.record('ready', machine.id, {})
  }

  async add(spare: Machine): Promise<void> {
    spare.start()
    await this.untilReady(spare)
    this.members = [...this.members, spare]
    this.history.record('joined', spare.id, {})
  }

  /** The machine keeps running, because a removed node must not answer as if it were still a member. */
  async remove(machine: Machine): Promise<void> {
    machine.sidecar.expectedCodes = [77]
    this.history.record('removing', machine.id, {})
    await this.ask(
      `the removal of ${machine.id}`,
      (other) => other.client.removeMember(machine.id, { timeoutMs: 5000 }),
      machine,
    )
    this.members = this.members.filter((member) => member !== machine)
  }

  /** The machine begins again with an empty disk. Without `isAsked`, the cluster adds it after a minute. */
  async replace(machine: Machine, isAsked: boolean): Promise<void> {
    await machine.kill()
    await machine.loseData()
    machine.start()
    if (isAsked) {
      await this.ask(
        `the replacement of ${machine.id}`,
        async (other) => {
          // An earlier attempt may have succeeded without an answer.
          if (await machine.client.status().catch(() => false)) return
          await other.client.addMember(machine.peerAddress, { force: true, timeoutMs: 5000 })
        },
        machine,
      )
    }
    await this.untilReady(machine)
  }

  #recordProblems(machine: Machine, { problems, diagnosis }: Status, askedMs: number): void {
    this.history.record('status', machine.id, { askedMs, problems: problems.map(({ name }) => name) })
    const names = problems.map(({ name }) => name).join(', ')
    if (this.#problems.get(machine) !== names) this.#log(machine.id, 'status', `[${names}] ${diagnosis}`)
    this.#problems.set(machine, names)
  }

  #recordComparison({ id }: Machine, { store }: Status): void {
    const index = store?.comparison?.equalIndex ?? 0
    if (index > this.#equalIndex) this.history.record('compared', id, { index })
    this.#equalIndex = Math.max(this.#equalIndex, index)
  }

  #peersOf(machine: Machine): Record<string, string> {
    if (!this.members.includes(machine)) return { JOIN: this.members.map(({ peerAddress }) => peerAddress).join(',') }
    return { MEMBERS: this.members.map(({ id, peerAddress }) => `${id}=${peerAddress}`).join(',') }
  }
}
