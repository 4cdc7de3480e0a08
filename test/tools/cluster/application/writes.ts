// Endpoints for the application's clients. POST /writes proposes to the local sidecar. POST /routed-writes passes the
// write on to the application beside the leader, and only that application proposes it.

import { tokenOfService } from '../../../../src/js/client/credential.ts'
import type { Answer } from './hooks.ts'
import type { Write } from './journal.ts'

interface Leader {
  readonly id: string
  readonly self: boolean
  readonly appUrl: string | null
  readonly fencingToken: number
}

/** Pause between two requests for the leader while there is none. */
const patienceMs = 20
const routingTimeoutMs = 10_000

const token = tokenOfService()
const authorization: Record<string, string> = token === undefined ? {} : { authorization: `Bearer ${token}` }

export class Writes {
  readonly #name: string
  readonly #sidecarUrl: string
  /** Fencing tokens from GET /v1/leader, in the order of the answers. */
  readonly fencingTokens: number[] = []

  constructor(name: string, sidecarUrl: string) {
    this.#name = name
    this.#sidecarUrl = sidecarUrl
  }

  /** Returns failures of the sidecar to the client, which tries again with the same key. */
  async propose(key: string, write: Write): Promise<Answer> {
    try {
      const response = await fetch(`${this.#sidecarUrl}/v1/commands?timeout=2s`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'idempotency-key': key, ...authorization },
        body: JSON.stringify(write),
        signal: AbortSignal.timeout(5_000),
      })
      const body = (await response.json()) as Readonly<Record<string, unknown>>
      return { status: response.status, body: { ...body, by: this.#name } }
    } catch (error) {
      return { status: 503, body: { code: 'no-sidecar', detail: String(error), by: this.#name } }
    }
  }

  /** Tries until the write is applied or the time-out ends. */
  async route(key: string, write: Write, isPassedOn: boolean): Promise<Answer> {
    const deadlineMs = performance.now() + routingTimeoutMs
    for (;;) {
      const leader = await this.#leader()
      if (leader?.self) {
        const answer = await this.propose(key, write)
        if (answer.status === 200) return answer
      } else if (leader?.appUrl != null && !isPassedOn) {
        const answer = await passOn(leader.appUrl, key, write)
        if (answer !== null) return answer
      }
      // The application that passed the write on looks for the leader again, so this one gives up.
      if (isPassedOn || performance.now() > deadlineMs) return { status: 503, body: { code: 'no-leader' } }
      await new Promise((resolve) => setTimeout(resolve, patienceMs))
    }
  }

  async #leader(): Promise<Leader | null> {
    try {
      const response = await fetch(`${this.#sidecarUrl}/v1/leader`, {
        headers: authorization,
        signal: AbortSignal.timeout(1_000),
      })
      if (response.status !== 200) return null
      const leader = (await response.json()) as Leader
      this.fencingTokens.push(leader.fencingToken)
      return leader
    } catch {
      return null
    }
  }
}

/**
 * Returns null when the write failed or its outcome is unknown. The caller then sends it to the next leader under the
 * same key.
 */
async function passOn(appUrl: string, key: string, write: Write): Promise<Answer | null> {
  try {
    const response = await fetch(`${appUrl}/routed-writes`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': key, 'passed-on': 'true' },
      body: JSON.stringify(write),
      signal: AbortSignal.timeout(5_000),
    })
    const body = await response.json()
    return response.status === 200 ? { status: 200, body } : null
  } catch {
    return null
  }
}
