// The events of a session that its connection has no room for yet. They become text only when they are sent, so a
// waiting job shares its data with the store. Jobs go last, so that they never delay the news about locks.

import type { JobAttempt, SessionEvent } from '../../node/contract.ts'

type JobEvent = Extract<SessionEvent, { readonly type: 'job' }>

export class SessionBacklog {
  /** All events besides jobs, oldest first. */
  #news: SessionEvent[] = []
  #taken = 0
  /** The newest attempt of each job, oldest first. */
  readonly #jobs = new Map<string, JobEvent>()
  /** The highest token in `synced`. The client may know the attempts up to it from an earlier stream. */
  #syncedToken = 0

  get isEmpty(): boolean {
    return this.#news.length === 0 && this.#jobs.size === 0
  }

  /** Events that cancel or replace each other are left out, so a client that reads nothing for days costs no more. */
  add(event: SessionEvent): void {
    if (event.type === 'job') {
      this.#jobs.delete(keyOf(event))
      this.#jobs.set(keyOf(event), event)
      return
    }
    if (event.type === 'synced') this.#syncedToken = event.jobs.reduce((most, { token }) => Math.max(most, token), 0)
    if (event.type === 'cancelled' && this.#jobs.get(keyOf(event))?.token === event.token) {
      this.#jobs.delete(keyOf(event))
      if (event.token > this.#syncedToken) return
    }
    if ((event.type === 'alive' || event.type === 'pong') && this.#news.at(-1)?.type === event.type) this.#news.pop()
    this.#news.push(event)
  }

  take(): SessionEvent | undefined {
    const news = this.#news[this.#taken]
    if (news === undefined) {
      const [job] = this.#jobs.values()
      if (job !== undefined) this.#jobs.delete(keyOf(job))
      return job
    }
    if (++this.#taken === this.#news.length) {
      this.#news = []
      this.#taken = 0
    }
    return news
  }

  /** The stream ends. If the session continues, its next stream repeats the jobs. */
  dropJobs(): void {
    this.#jobs.clear()
  }
}

function keyOf({ queue, id }: JobAttempt): string {
  return `${queue} ${id}`
}
