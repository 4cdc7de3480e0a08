// An application that serves one customer after the other. It puts marks into keys, commands and every part of a job,
// and later deletes all that it has. Each desk has its own keys and its own queue.

import type { NewCommand } from '../../../src/server/node/contract.ts'
import { encodeSet, encodeStoreCommand } from '../../../src/server/store/command.ts'
import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import type { TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import { storeCommand } from '../coordination/stage.ts'
import { Requests } from '../instances/requests.ts'
import { defaultUnreadQueue } from '../model/jobs/unread.ts'
import type { Site, Watcher } from '../site.ts'
import type { Random } from '../world/random.ts'
import { type Erasures, reachable } from './erasures.ts'
import { markOf, marksIn } from './marks.ts'

export class Desk implements Watcher {
  readonly #site: Site
  readonly #erasures: Erasures
  /** Name of its queue, of its key in the application, and prefix of its keys in the store. */
  readonly #name: string
  readonly #random: Random
  readonly #requests: Requests
  /** The committed marks that are not deleted yet. A write with an unknown outcome counts from its commit on. */
  readonly #marks: string[] = []
  #count = 0

  constructor(site: Site, erasures: Erasures, name: string) {
    this.#site = site
    this.#erasures = erasures
    this.#name = name
    this.#random = site.world.random(name)
    this.#requests = new Requests(site, this.#random)
    site.watchers.push(this)
  }

  committed(): void {
    const { invariants } = this.#site
    const payload = invariants.committed(invariants.commitIndex)?.entry.payload
    if (payload !== undefined) this.#marks.push(...marksIn(payload).filter((mark) => mark.includes(this.#name)))
  }

  /** Tries each write once. */
  async serve(): Promise<void> {
    const random = this.#random
    const set = encodeSet(`${this.#name}/${this.#mark('key')}`, Buffer.from(this.#json('value')), null)
    await Promise.all([
      this.#write({ kind: 'store', payload: set, key: random.pick([null, this.#unique()]) }),
      this.#write(command({ op: 'set', key: this.#name, value: this.#mark('command') })),
      random.chance(0.7) && this.#runJob(),
    ])
    // The marks must also reach snapshots and older segments.
    await this.#requests.pause(random.pick([1, 100]))
  }

  /** Resolves when the deletions are committed. */
  async forget(): Promise<void> {
    const { invariants } = this.#site
    const queue = this.#name
    const marks = this.#marks.splice(0)
    const jobs = [...(invariants.model.queues.get(queue)?.jobs.keys() ?? [])]
    const ofJobs: TableCommand = this.#random.chance(0.3)
      ? { op: 'delete-queue', queue }
      : { op: 'transactions', list: jobs.map((id) => ({ changes: [{ op: 'delete-job', queue, id }] })) }
    await Promise.all([
      this.#insist({ kind: 'store', payload: encodeStoreCommand({ op: 'delete-prefix', prefix: `${this.#name}/` }) }),
      this.#insist(command({ op: 'delete', key: this.#name })),
      jobs.length > 0 && this.#insist(storeCommand(ofJobs)),
    ])
    // A message outlasts its job, so the manual says to delete it too.
    const unread = invariants.model.queue(defaultUnreadQueue).where(({ json }) => JSON.parse(json).queue === queue)
    const list = unread.map((job) => ({ changes: [{ op: 'delete-job', queue: job.queue, id: job.id } as const] }))
    if (list.length > 0) await this.#insist(storeCommand({ op: 'transactions', list }))
    this.#erasures.deleted(marks, invariants.commitIndex)
  }

  /** The desk is its own worker. Its session has no stream, so it reads the token from the model. */
  async #runJob(): Promise<void> {
    const { world, invariants } = this.#site
    const random = this.#random
    const [queue, id, session] = [this.#name, this.#unique(), this.#unique()]
    const change = (...changes: TransactionChange[]) =>
      this.#write(storeCommand({ op: 'transactions', list: [{ changes }] }))
    await Promise.all([
      change({ op: 'add', queue, id, json: this.#json('data'), meta: [['note', this.#json('meta')]] }),
      this.#requests.ask(reachable(this.#site), ({ sessions }) =>
        sessions.open(session, null, this.#erasures.timeoutMs),
      ),
    ])
    await Promise.all([
      change({ op: 'send', queue, id, name: 'paid', json: this.#json('message') }),
      this.#write(storeCommand({ op: 'work', queue, session, slots: 1 })),
    ])
    const token = invariants.model.queues.get(queue)?.jobs.get(id)?.run?.token
    if (token !== undefined) {
      const finish = { op: 'finish', queue, id, token } as const
      const failure = { ...finish, outcome: 'failed', error: this.#mark('error'), stack: this.#mark('stack') } as const
      await change({ op: 'update-job', queue, id, meta: [['step:first', `{"result":${this.#json('step')}}`]] })
      // The job is then deleted while it runs. The node ends the session later.
      if (random.chance(0.25)) return
      await change(
        random.pick<TransactionChange>([
          { ...finish, outcome: 'done', json: this.#json('result') },
          { ...failure, retryInMs: random.pick([null, 0, 60_000]) },
        ]),
      )
      world.reached('job of a customer ran')
    }
    await this.#write(storeCommand({ op: 'end-session', session, isOrderly: true }))
  }

  async #insist(command: NewCommand): Promise<void> {
    while (!(await this.#write(command))) await this.#requests.pause(20)
  }

  /** Resolves with whether the command is known to be committed. */
  async #write(command: NewCommand): Promise<boolean> {
    await this.#requests.pause(2)
    const answer = await this.#requests.ask(reachable(this.#site), (node) => {
      if (command.key) this.#site.invariants.proposed(command)
      return node.proposeCommitted(command, this.#erasures.timeoutMs)
    })
    return answer !== null
  }

  #json(place: string): string {
    return `"${this.#mark(place)}"`
  }

  #mark(place: string): string {
    return markOf(`${this.#unique()} ${place}`)
  }

  #unique(): string {
    return `${this.#name}-${++this.#count}`
  }
}

function command(fields: object): NewCommand {
  return { kind: 'json', payload: Buffer.from(JSON.stringify(fields)) }
}
