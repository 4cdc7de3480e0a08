// Users beside each node. They make every kind of call at a steady rate, with the default timeout, and tell the checker
// what they experience.

import type { AppliedCommand, NewCommand } from '../../../src/server/node/contract.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import { storeCommand } from '../coordination/stage.ts'
import type { Member } from '../member.ts'
import { Progress } from '../progress.ts'
import type { Site } from '../site.ts'
import { WaitingReads } from '../waiting-reads.ts'
import { isFlawed } from '../world/application.ts'
import type { StatusChecker } from './checker.ts'
import { queue, timeoutMs, type Workers } from './workers.ts'

const callEveryMs = 1500

export class Users {
  readonly #site: Site
  readonly #checker: StatusChecker
  readonly #workers: Workers
  readonly #reads: WaitingReads
  readonly #progress: Progress
  #count = 0

  constructor(site: Site, checker: StatusChecker, workers: Workers) {
    this.#site = site
    this.#checker = checker
    this.#workers = workers
    this.#reads = new WaitingReads(site.world)
    this.#progress = new Progress(site, this.#reads)
  }

  start(): void {
    this.#progress.watch()
    for (const member of this.#site.members) {
      this.#repeat(member, 'commands', (node) => this.#command(member, node))
      this.#repeat(member, 'new jobs', (node) => this.#addJob(node))
      this.#repeat(member, 'reads', (node) => this.#reads.watch(member, node.readBarrier('store', timeoutMs)))
      if (this.#checker.callersWait) this.#repeat(member, 'barriers', (node) => node.deliveredBarrier(timeoutMs))
      if (member.app !== null) this.#repeat(member, 'barriers', (node) => node.readBarrier('application', timeoutMs))
    }
  }

  #repeat(member: Member, kind: string, call: (node: RaftNode) => Promise<unknown>): void {
    const { world } = this.#site
    const random = world.random(`${kind} at ${member.id}`)
    const answered = (hasFailed: boolean) => {
      this.#checker.answered(member, kind, hasFailed)
      // The other calls also need the application.
      if (kind === 'new jobs' || kind === 'reads') this.#progress.answered(member, kind, hasFailed)
    }
    const next = () => {
      const { node, owner } = member
      if (node === null || owner?.isPaused) answered(true)
      else
        call(node).then(
          () => answered(false),
          () => answered(true),
        )
      world.after(world.nature, callEveryMs * random.between(0.5, 1.5), next)
    }
    next()
  }

  async #command(member: Member, node: RaftNode): Promise<void> {
    const payload = Buffer.from(JSON.stringify({ op: 'set', key: 'a', value: ++this.#count }))
    const { index, result } = await this.#propose(node, { kind: 'json', key: null, payload })
    if (isFlawed(result))
      this.#checker.expect('difference', `${member.id} has given a wrong result`, () => !member.app?.flaw)
    for (const { id, app, listener } of this.#site.members) {
      const receiver = app ?? listener
      if (receiver !== null)
        this.#checker.expect('command', `Commands do not reach ${id}`, () => receiver.position >= index)
    }
  }

  async #addJob(node: RaftNode): Promise<void> {
    const json = String(++this.#count)
    await this.#propose(node, storeCommand({ op: 'transactions', list: [{ changes: [{ op: 'add', json, queue }] }] }))
    this.#checker.expect('job', 'Jobs do not start', () => this.#workers.started.has(json))
  }

  #propose(node: RaftNode, command: NewCommand): Promise<AppliedCommand> {
    this.#site.invariants.proposed(command)
    const waits = this.#checker.callersWait && command.kind !== 'store'
    return waits ? node.proposeDelivered(command, timeoutMs) : node.propose(command, timeoutMs)
  }
}
