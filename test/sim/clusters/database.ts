// The application beside a node. It keeps its state when the node loses its disk, as a database on another disk does.
// It knows only the number of its position.

import type { ApplicationHooks, ApplicationState, HookFailure } from '../../../src/server/delivery/hooks.ts'
import { undescribed } from '../../../src/server/delivery/release/machine.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import type { Owner, World } from '../world/world.ts'

const unavailable: HookFailure = { type: 'failed', kind: 'unavailable', reason: 'it is down', retryAfterMs: null }

export class Database {
  position = 0
  writes: ReadonlySet<string> = new Set()
  readonly #world: World

  constructor(world: World) {
    this.#world = world
  }

  /** What an operator does when a node asks for it. */
  reset(): void {
    this.position = 0
    this.writes = new Set()
  }

  hooksFor(owner: Owner): ApplicationHooks {
    const answer = <T>(act: () => T): Promise<T> =>
      new Promise((resolve) => {
        this.#world.after(owner, 0.5, () => resolve(act()))
      })
    return {
      position: () => answer(() => this.position),
      description: undescribed,
      isReconnected: false,
      digest: () => Promise.reject(new Error('no digest is offered')),
      apply: (after, commands) =>
        answer(() => {
          if (!owner.isAlive) return unavailable
          if (after !== this.position) return { type: 'elsewhere', position: this.position }
          return { type: 'applied', results: commands.map((command) => this.#apply(command)) }
        }),
      snapshot: () => answer(() => this.#state()),
      restore: async ({ position, body }) => {
        const text = await textOf(body)
        this.position = position
        this.writes = new Set(text === '' ? [] : text.split('\n'))
        return answer(() => ({ type: 'restored' }))
      },
      close: async () => {},
    }
  }

  #apply({ index, payload }: Entry): string {
    this.position = index
    this.writes = new Set([...this.writes, JSON.parse(Buffer.from(payload).toString()) as string])
    return JSON.stringify([index, this.writes.size])
  }

  #state(): ApplicationState {
    const text = Buffer.from([...this.writes].join('\n'))
    return { position: this.position, body: partsOf(text) }
  }
}

async function* partsOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  if (bytes.length > 0) yield bytes
}

async function textOf(body: AsyncIterable<Uint8Array>): Promise<string> {
  const parts: Uint8Array[] = []
  for await (const part of body) parts.push(part)
  return Buffer.concat(parts).toString()
}
