// Plain jobs in groups. Some fail, and `onFailure` then adds an apology. The operator cancels and retries by filter.

import { type Job, type JobContext, SidecarError } from '../../../../src/js/client/client.ts'
import { Mishap, type Program } from '../program.ts'
import type { Setting, Workload } from '../setting.ts'
import type { Ledger } from './ledger.ts'

const groups = ['ada', 'ada', 'bob']
const slots = 2

interface Mail {
  readonly mark: string
  /** The number of runs that fail. */
  readonly failures: number
}

interface Run {
  readonly program: Program
  readonly job: Job<Mail>
  readonly signal: AbortSignal
  /** Its node was current when it began. */
  readonly isFresh: boolean
}

export class Mails implements Workload {
  readonly #setting: Setting
  readonly #ledger: Ledger
  readonly #runs = new Set<Run>()
  readonly #counts = new Map<string, number>()
  /** The group of each job whose add was acknowledged, until a user has seen its end. */
  readonly #open = new Map<string, string>()

  constructor(setting: Setting, ledger: Ledger) {
    this.#setting = setting
    this.#ledger = ledger
  }

  start(program: Program): void {
    program.work<Mail>('mails', (job, context) => this.#send(program, job, context), { slots })
    // The mail is given up for good, because the operator retries no job that has an apology.
    program.work<{ data?: Mail }>('apologies', ({ data }) => this.#ledger.forbid(`sending of ${data.data?.mark}`), {})
    program.repeat('adds mails', 3000, () => this.#add(program))
  }

  operate(operator: Program): void {
    const mails = operator.raft.queue('mails')
    operator.repeat('cancels mails', 8000, () => this.#cancel(operator, operator.random.pick(groups)))
    operator.repeat('cancels a running mail', 3000, async () => {
      const [run] = operator.random.shuffled([...this.#runs])
      if (run !== undefined) await operator.call('remove', () => mails.remove(run.job.id))
    })
    operator.keepDoing(4000, async () => {
      const isFiltered = operator.random.chance(0.5)
      const retry = () => mails.retryAll(isFiltered ? { hasFailureJob: false } : {})
      await operator.call('retryAll', retry, { expects: isFiltered ? [] : ['retry-risk'], mayFailEarly: true })
    })
  }

  async #add(program: Program): Promise<void> {
    const { raft, random } = program
    const mails = raft.queue<Mail>('mails')
    const group = random.pick(groups)
    const list = Array.from({ length: random.pick([1, 1, 2]) }, () => ({
      mark: program.mark('m'),
      failures: random.pick([0, 0, 0, 1, 2]),
    }))
    const options = { group, attempts: 2, minBackoff: 300, keep: '5s', onFailure: { queue: 'apologies' } }
    const added = await program.call('addMany', () => mails.addMany(list, options))
    for (const [at, { mark }] of list.entries()) {
      if (added instanceof SidecarError) {
        if (added.outcome === 'not_applied') this.#ledger.forbid(mark)
        continue
      }
      const id = added[at]?.id ?? ''
      this.#ledger.note(mark, id)
      this.#open.set(id, group)
      program.run(`awaits ${mark}`, () => this.#await(program, id, mark))
    }
  }

  async #await(program: Program, id: string, mark: string): Promise<void> {
    const expects = ['job-failed', 'job-cancelled', 'job-not-found']
    const wait = () => program.raft.queue('mails').result(id)
    const result = await program.call('result', wait, { expects, timeoutMs: 10 ** 7 })
    if (result instanceof SidecarError) {
      if (result.code === 'job-cancelled') this.#ledger.forbid(`sending of ${mark}`)
    } else if (result === mark) this.#ledger.expect(`sending of ${mark}`)
    else program.violated('answers reach their proposer', `${mark} has the result ${result}`)
  }

  async #send(program: Program, job: Job<Mail>, { signal, progress, onFinish }: JobContext): Promise<string> {
    const { mark, failures } = job.data
    const run = { program, job, signal, isFresh: this.#setting.isCurrent(program) }
    const count = (this.#counts.get(mark) ?? 0) + 1
    this.#counts.set(mark, count)
    this.#ledger.note(mark, job.id)
    this.#checkAlone(run)
    this.#runs.add(run)
    for (let part = program.random.below(5); part > 0 && !signal.aborted; part--) {
      void progress(part)
      await program.sleep(250)
    }
    // A handler needs some time to clean up.
    if (signal.aborted) await program.sleep(500)
    this.#runs.delete(run)
    signal.throwIfAborted()
    if (count <= failures) throw new Mishap('the server is busy')
    onFinish(this.#ledger.entry(`sending of ${mark}`))
    return mark
  }

  /** The next run of a group waits until a handler that was cancelled or stopped has cleaned up. */
  #checkAlone({ program, job }: Run): void {
    const runs = [...this.#runs].filter(({ program: { owner } }) => owner.isAlive)
    if (runs.filter((other) => other.program === program && !other.signal.aborted).length >= slots)
      program.violated('a worker keeps to its slots', `it starts ${job.data.mark} without a free slot`)
    for (const other of runs) {
      const isStopping = ['job-cancelled', 'worker-stopped'].includes(other.signal.reason?.code)
      const isInTouch =
        other.isFresh && this.#setting.isCurrent(other.program) && !this.#setting.isDrowsy(other.program)
      if (other.job.group === job.group && other.job.token < job.token && isStopping && isInTouch)
        program.violated('a group runs one job at a time', `it starts ${job.data.mark} beside ${other.job.data.mark}`)
    }
  }

  /** No job that was added before the call may be open after it, unless a retry has brought it back. */
  async #cancel(operator: Program, group: string): Promise<void> {
    const mails = operator.raft.queue('mails')
    const earlier = new Set([...this.#open].flatMap(([id, of]) => (of === group ? [id] : [])))
    const answer = await operator.call('cancelAll', () => mails.cancelAll({ group }), { mayFailEarly: true })
    if (answer instanceof SidecarError) return
    await operator.call(
      'list',
      async () => {
        for await (const { id, state } of mails.list({ group })) {
          if (earlier.has(id) && !['done', 'failed', 'cancelled'].includes(state))
            operator.violated('each acknowledged call has its effect once', `${id} is ${state} after cancelAll`)
        }
      },
      { timeoutMs: 60_000, mayFailEarly: true },
    )
    for (const id of earlier) this.#open.delete(id)
  }
}
