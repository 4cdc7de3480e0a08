// One process of a user, from its start to its end. It has a session and numbered requests, as the real clients do.

import assert from 'node:assert/strict'
import type { SessionEvent } from '../../../src/server/node/contract.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { Member } from '../member.ts'
import type { Scene } from '../scene.ts'
import { nodeOf, send, timeoutMs, transaction } from './kit.ts'

export class Visit {
  readonly session: string
  readonly #scene: Scene
  readonly #member: Member
  readonly #events: SessionEvent[] = []
  readonly #listener = { event: (event: SessionEvent) => void this.#events.push(event) }
  #requests = 0

  constructor(scene: Scene, member: Member, name: string) {
    this.#scene = scene
    this.#member = member
    this.session = name.padEnd(16, '_')
    const { sessions } = nodeOf(member)
    scene.result(sessions.open(this.session, name, timeoutMs))
    sessions.attach(this.session, this.#listener, false)
  }

  send(command: TableCommand): void {
    const number = ++this.#requests
    assert.doesNotMatch(send(this.#scene, this.#member, command, `~${this.session}.${number}.${number}`), /"code"/)
  }

  /** Runs the jobs of the queue that may start now. Returns their number. */
  work(queue: string): number {
    const node = nodeOf(this.#member)
    const unwatch = node.watchJobs(queue, () => {})
    this.send({ op: 'work', queue, session: this.session, slots: 10 })
    const count = node.store.queues.get(queue)?.jobs.byState.running.size ?? 0
    const jobs = () => this.#events.filter((event) => event.type === 'job')
    this.#scene.until('the worker has its jobs', () => jobs().length === count)
    for (const { id, token } of jobs())
      this.send(transaction({ op: 'finish', queue, id, token, outcome: 'done', json: 'null' }))
    this.#events.length = 0
    unwatch()
    return count
  }

  /** Without `isOrderly`, the process dies. */
  end(isOrderly: boolean): void {
    const node = nodeOf(this.#member)
    if (isOrderly) this.send({ op: 'end-session', session: this.session, isOrderly })
    node.sessions.detach(this.session, this.#listener)
    this.#scene.until('the session has ended', () => !node.store.sessions.isOpen(this.session))
  }
}
