// Users who write and read comments at every instance, and who check that the service is linearizable.

import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../../../../../scripts/harness/until.ts'
import type { Comment, Instance } from '../../../../tools/apps/recipes/comments-service.ts'

/** Leaves the processor to other tests. */
const thinkingMs = 30

export class Users {
  readonly #instances: readonly Instance[]
  readonly #acknowledged: Comment[] = []
  /** Every other read must be the start of this one. */
  #longestRead: readonly Comment[] = []
  /** The newest comment that any user knows of. A read that begins now must have it. */
  #newestId = 0
  /** Successful calls, with the time of their start. */
  readonly #calls: { instance: Instance; kind: 'read' | 'write'; beganMs: number }[] = []
  readonly #failures: unknown[] = []
  readonly #loops: readonly Promise<unknown>[]
  #isStopping = false
  #texts = 0

  constructor(instances: readonly Instance[]) {
    this.#instances = instances
    const actions = instances.flatMap((instance) => [() => this.#write(instance), () => this.#read(instance)])
    this.#loops = [...actions, ...actions].map((act) => this.#repeat(act).catch((error) => this.#failures.push(error)))
  }

  /** Waits until each of these instances has served ten new reads and ten new writes. */
  async servedBy(instances: readonly Instance[]): Promise<void> {
    const sinceMs = performance.now()
    for (const instance of instances) {
      await until(`${instance.node.id} to serve users`, () => {
        assert.ifError(this.#failures[0])
        const calls = this.#calls.filter((call) => call.instance === instance && call.beganMs > sinceMs)
        return ['read', 'write'].every((kind) => calls.filter((call) => call.kind === kind).length >= 10)
      })
    }
  }

  /** Lets each user finish the current call. */
  stop(): void {
    this.#isStopping = true
  }

  /** Checks that every instance has exactly the acknowledged comments. Returns a summary. */
  async finish(): Promise<string> {
    this.stop()
    await Promise.all(this.#loops)
    assert.ifError(this.#failures[0])
    const expected = this.#acknowledged.toSorted((one, other) => one.id - other.id)
    for (const instance of this.#instances) assert.deepEqual(await until(() => this.#read(instance)), expected)
    return `${expected.length} writes and ${this.#calls.length - expected.length} reads`
  }

  async #repeat(act: () => Promise<unknown>): Promise<void> {
    while (!this.#isStopping) {
      await act()
      await pause(thinkingMs)
    }
  }

  /** After a failure, the user tries the next instance with the same idempotency key. */
  async #write(first: Instance): Promise<void> {
    const [text, beganMs, knownId] = [`comment-${this.#texts++}`, performance.now(), this.#newestId]
    let next = this.#instances.indexOf(first)
    const { id, instance } = await until(`an instance to take ${text}`, async () => {
      const instance = this.#instances[next++ % this.#instances.length] as Instance
      const written = await instance.write(text)
      return written && { ...written, instance }
    })
    assert.ok(id > knownId, `${text} got the id ${id}, although ${knownId} was known before`)
    this.#acknowledged.push({ id, text })
    this.#newestId = Math.max(this.#newestId, id)
    this.#calls.push({ instance, kind: 'write', beganMs })
  }

  async #read(instance: Instance): Promise<readonly Comment[] | null> {
    const [beganMs, knownId] = [performance.now(), this.#newestId]
    const comments = await instance.read()
    if (comments === null) return null
    const lastId = comments.at(-1)?.id ?? 0
    assert.ok(lastId >= knownId, `A read at ${instance.node.id} is stale: it ends at ${lastId}, before ${knownId}`)
    const shared = Math.min(comments.length, this.#longestRead.length)
    assert.equal(JSON.stringify(comments.slice(0, shared)), JSON.stringify(this.#longestRead.slice(0, shared)))
    if (comments.length > shared) this.#longestRead = comments
    this.#newestId = Math.max(this.#newestId, lastId)
    this.#calls.push({ instance, kind: 'read', beganMs })
    return comments
  }
}
