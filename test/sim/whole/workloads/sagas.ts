// Users add sagas, and send their messages. The operator cancels some, and retries what has failed unless the job names
// a risk. Every saga must end, and every accepted message must be received or reported.
// saga-workflow.ts has the handlers.

import {
  type JobInfo,
  SidecarError,
  type TransactionChange,
  type UnreadMessage,
} from '../../../../src/js/client/client.ts'
import { unreadQueue } from '../../model/jobs/unread.ts'
import type { Program } from '../program.ts'
import type { Setting, Workload } from '../setting.ts'
import { type ChildData, compensate, drawSaga, messagesOf, type Saga, SagaRun } from './saga-workflow.ts'

interface Tracked extends Saga {
  /** `over`: the operator has seen its end. */
  phase: 'unknown' | 'open' | 'over'
  retriesAfterRefund: number
  readonly accepted: Set<string>
  readonly reported: Set<string>
}

export class Sagas implements Workload {
  readonly #setting: Setting
  readonly #sagas = new Map<string, Tracked>()
  #isConfigured = false

  constructor(setting: Setting) {
    this.#setting = setting
  }

  start(program: Program): void {
    const version = program.release
    program.watchNode()
    const sagaOf = (id: string) => this.#sagas.get(id) as Tracked
    program.work('sagas', (job, context) => new SagaRun(program, sagaOf(job.id), job, context).ofSaga(), {
      slots: 4,
      version,
      onError(error, job) {
        if (!(error instanceof SidecarError && error.code === 'job-held')) return program.report(error)
        const { faultyRelease, shape } = sagaOf(job?.id ?? '')
        const isOverlap = shape === 'all' && error.message.includes('while other code handles a failed step')
        if (faultyRelease === 'none' && !isOverlap) program.report(error)
      },
    })
    program.work<ChildData>(
      'saga-parts',
      (job, context) => new SagaRun(program, sagaOf(job.data.saga), job, context).ofChild(job.data.call),
      { slots: 4, version },
    )
    program.work<{ id: string }>(
      'compensations',
      ({ data, token }) => compensate(sagaOf(data.id), token, program.nowMs),
      {},
    )
    program.repeat('adds sagas', 7000, () => this.#add(program))
  }

  operate(operator: Program): void {
    operator.keepDoing(1000, async () => {
      for (const saga of [...this.#sagas.values()]) if (saga.phase !== 'over') await this.#tend(operator, saga)
    })
    operator.keepDoing(1500, async () => {
      if (!this.#isConfigured) return
      const rules = { timeoutMs: 600_000, mayFailEarly: true }
      await operator.call('list', () => this.#tendParts(operator), rules)
      await operator.call('list', () => this.#collectUnread(operator), rules)
    })
  }

  missing(): string | null {
    const { world } = this.#setting
    for (const saga of this.#sagas.values()) {
      const { id, shape, phase, accepted, received, reported } = saga
      if (saga.hasOutdatedEffect) world.excuse('outdated attempt')
      if (phase === 'open') return `${id} (${shape}) has not ended`
      const lost = [...accepted].find((name) => !received.has(name) && !reported.has(name))
      if (lost !== undefined) return `the message ${lost} of ${id} is neither received nor reported`
    }
    return null
  }

  async #add(program: Program): Promise<void> {
    const { raft, random } = program
    if (!(await this.#configure(program))) return
    const saga: Tracked = {
      ...drawSaga(program.mark('s'), random),
      phase: 'unknown',
      retriesAfterRefund: 0,
      accepted: new Set(),
      reported: new Set(),
    }
    const { id } = saga
    this.#sagas.set(id, saga)
    const onFailure = saga.hasOnFailure && { onFailure: { queue: 'compensations' } }
    const options = { id, keep: '30d', attempts: 3, minBackoff: 200, ...onFailure } as const
    if ((await program.call('add', () => raft.queue('sagas').add(null, options))) instanceof SidecarError) return
    if (saga.phase === 'unknown') saga.phase = 'open'
    for (const { name } of messagesOf(saga.root)) program.run(`sends to ${id}`, () => this.#send(program, saga, name))
  }

  async #configure(program: Program): Promise<boolean> {
    // The checks of the store read all of it after each entry, so it must stay small.
    const small = { maxResults: 1, attempts: 100, maxBackoff: 1000 }
    const queues = { sagas: { onUnread: { queue: unreadQueue } }, 'saga-parts': small, compensations: small }
    for (const [name, settings] of Object.entries(queues)) {
      if (this.#isConfigured) break
      const answer = await program.call('configure', () => program.raft.queue(name).configure(settings))
      if (answer instanceof SidecarError) return false
    }
    this.#isConfigured = true
    return true
  }

  async #send(program: Program, saga: Tracked, name: string): Promise<void> {
    await program.sleep(program.random.below(4000))
    if (saga.shape === 'held' && saga.faultyRelease === 'none') saga.faultyRelease = 'running'
    const send = () => program.raft.queue('sagas').send(saga.id, name, 1)
    const sent = await program.call('send', send, { expects: ['job-not-found'] })
    if (!(sent instanceof SidecarError) && sent.status === 'accepted') saga.accepted.add(name)
  }

  // The operator

  async #tend(operator: Program, saga: Tracked): Promise<void> {
    const { raft, random } = operator
    const { id, phase } = saga
    const job = await operator.call('get', () => raft.queue('sagas').get(id))
    if (job instanceof SidecarError) return
    if (job === null) {
      if (phase === 'open') saga.phase = 'over'
      return
    }
    saga.phase = 'open'
    const named = { queue: 'sagas' }
    const remove = { ...named, deleteJob: id }
    const isFaulty = job.state === 'delayed' && job.held !== undefined && !job.held.forNewerWorker
    if (job.state === 'done' || job.state === 'cancelled') await change(operator, [job], remove)
    else if (job.state === 'failed') {
      // No field names a refund in a `catch`, so that retry must be harmless.
      const isRefunded = saga.compensatedBy !== Number.POSITIVE_INFINITY
      if (job.hasFailureJob || (isRefunded && saga.retriesAfterRefund++ > 0)) await change(operator, [job], remove)
      else await retry(operator, saga, job)
    } else if (isFaulty && saga.shape === 'held' && random.chance(0.3)) {
      saga.faultyRelease = 'corrected'
      await change(operator, [job], { ...named, updateJob: id, delay: 0 })
    } else if (isFaulty || (!this.#setting.site.isHealed && random.chance(0.02))) {
      const refund = { addJob: 'compensations', data: { id } }
      await change(operator, [job], random.pick([remove, { ...named, cancelJob: id }]), refund)
    }
  }

  /** The model of the store allows no worker for this queue. */
  async #collectUnread(operator: Program): Promise<void> {
    for await (const job of operator.raft.queue<UnreadMessage>(unreadQueue).list()) {
      const { id, message } = job.data as UnreadMessage
      this.#sagas.get(id)?.reported.add(message)
      await change(operator, [job], { deleteJob: job.id, queue: unreadQueue })
    }
  }

  async #tendParts(operator: Program): Promise<void> {
    const parts = operator.raft.queue<ChildData>('saga-parts')
    for await (const listed of parts.list({ state: 'failed' })) {
      const saga = this.#sagas.get((listed.data as ChildData).saga) as Tracked
      if (saga.phase === 'over') await change(operator, [listed], { deleteJob: listed.id, queue: listed.queue })
      else if (listed.parent && operator.random.chance(0.5)) {
        // The parent is read first, so the retry is refused if the parent uses the failure meanwhile.
        const parent = await operator.raft.queue(listed.parent.queue).get(listed.parent.id)
        const child = await parts.get(listed.id)
        if (child?.state === 'failed' && !child.isFailureUsed) await retry(operator, saga, child, parent)
      }
    }
  }
}

async function retry(operator: Program, saga: Saga, job: JobInfo, parent: JobInfo | null = null): Promise<void> {
  saga.isFixed = true
  await change(operator, parent === null ? [job] : [job, parent], { updateJob: job.id, queue: job.queue, retry: true })
}

/** Makes the changes only if the jobs are still as the operator has read them. */
async function change(operator: Program, read: readonly JobInfo[], ...then: TransactionChange[]): Promise<void> {
  const conditions = read.map(({ id, queue, version }) => ({ job: id, queue, version }))
  await operator.call('transaction', () => operator.raft.transaction({ if: conditions, then }))
}
