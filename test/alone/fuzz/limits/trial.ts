// Sends the requests of one case to a node, and checks after each of them:
//
// - The answer is the expected one, and never a server error. A refusal has changed nothing.
// - Every limit holds for what is stored.
// - The status, its problems and the metrics can be built.
// - A snapshot loads, and gives an equal store.

import assert from 'node:assert/strict'
import { newestVersion, since } from '../../../../src/common/cluster-version.ts'
import { parseSizeBytes } from '../../../../src/common/size.ts'
import { settings } from '../../../../src/server/config/settings.ts'
import { encodeStoreCommand } from '../../../../src/server/store/command.ts'
import type { TableCommand } from '../../../../src/server/store/commands/table-command.ts'
import type { Store } from '../../../../src/server/store/store.ts'
import { digestOfStore } from '../../../../src/server/store/store-digest.ts'
import type { Random } from '../../../tools/random.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'
import { ceilingsOf, censusOf, type Measure } from './census.ts'
import { type NodeSettings, type RunningNode, startNode } from './running-node.ts'
import { brief } from './texts.ts'

export type Expected = 'accepted' | 'refused' | 'either'

export interface Request {
  /** `METHOD /path` */
  readonly to: string
  readonly body?: unknown
  /** In place of `body`, for NDJSON. */
  readonly lines?: readonly unknown[]
  readonly headers?: Readonly<Record<string, string>>
}

/** The session that runs all jobs. It takes them explicitly, so a job starts only when a case wants it to. */
export const worker = 'worker'

const defaultOf = (setting: object) => String((setting as { readonly default?: unknown }).default)

export const defaults: NodeSettings = {
  version: newestVersion,
  maxCommandBytes: parseSizeBytes(defaultOf(settings.properties.MAX_COMMAND_BYTES)) as number,
  maxStoreBytes: 2 ** 30,
  maxIdempotencyKeys: Number(defaultOf(settings.properties.MAX_IDEMPOTENCY_KEYS)),
}

export function transaction(then: readonly unknown[]): Request {
  return { to: 'POST /v1/transactions', body: { then } }
}

export function batch(transactions: readonly (readonly unknown[])[]): Request {
  return { to: 'POST /v1/transactions/batch', lines: transactions.map((then) => ({ then })) }
}

export function openSession(session: string): TableCommand {
  return { op: 'open-session', session, member: 'n1', run: 1, beginning: 0, label: null }
}

export class Trial {
  readonly random: Random
  /** What has happened so far, in short. */
  readonly story: string[] = []
  settings = defaults
  #running: RunningNode | null = null
  /** The last snapshot that was loaded. */
  #snapshot = ''
  /** What the store held when its version was raised. It may stay over a limit, but must not grow further. */
  #inherited: ReadonlyMap<Measure, number> = new Map()
  #names = 0

  constructor(random: Random) {
    this.random = random
  }

  get store(): Store {
    return this.#node.node.store
  }

  get nowMs(): number {
    return this.#node.clock.wallMs
  }

  /** Before, the limits hold only for each change alone. */
  get limitsResults(): boolean {
    return this.store.version >= since.resultLimits
  }

  get #node(): RunningNode {
    return this.#running ?? assert.fail('The case has not started its node')
  }

  /** A short text that no earlier call has returned. */
  newName(): string {
    return (this.#names++).toString(36)
  }

  /** Begins with an empty store. */
  async start(changed: Partial<NodeSettings> = {}): Promise<void> {
    await this.close()
    this.settings = { ...defaults, ...changed }
    this.story.push(`start with ${JSON.stringify(this.settings)}`)
    this.#running = await startNode(this.settings)
    this.#node.clock.wallMs = Date.parse('2027-01-01T00:00:00Z')
    await this.propose([openSession(worker)])
  }

  /** Starts the newest release from a snapshot, which raises the cluster version. */
  async upgrade(): Promise<void> {
    this.story.push(`upgrade to version ${newestVersion}`)
    const { store, nowMs } = this
    this.#inherited = censusOf(store, 'most')
    // The fake disk takes the index of a snapshot for its cluster time.
    const snapshot = { term: 9, index: store.appliedIndex + store.now.clusterTimeMs }
    await this.close()
    this.settings = { ...this.settings, version: newestVersion }
    this.#running = await startNode(this.settings, { snapshot, store: await textOf(store) })
    this.#node.clock.wallMs = nowMs
    await this.#check()
  }

  async close(): Promise<void> {
    await this.#running?.close()
  }

  /** Returns whether the request was accepted. A batch counts as accepted if all its lines are. */
  async send({ to, body, lines, headers }: Request, expected: Expected): Promise<boolean> {
    const [method = '', path = ''] = to.split(' ')
    const sent = lines?.map((line) => JSON.stringify(line)).join('\n') ?? JSON.stringify(body)
    const type = sent && { 'content-type': lines === undefined ? 'application/json' : 'application/x-ndjson' }
    const asked = `${to.length > 80 ? `${to.slice(0, 60)}…(${to.length})` : to} ${brief(lines ?? body)}`
    this.story.push(asked)
    const before = this.#snapshot
    const { status, text } = await this.#node.call(method, path, { ...type, ...headers }, sent)
    this.story[this.story.length - 1] = `${asked} → ${status}`
    const results: { status?: unknown }[] = lines !== undefined && status === 200 ? JSON.parse(text).results : []
    const statuses = [status, ...results.map((line) => line.status)].filter((one) => typeof one === 'number')
    const answer = `${status} ${text.slice(0, 400)}`
    const isAccepted = statuses.every((one) => one < 300)
    await this.#check()
    assert(!statuses.some((one) => one >= 500 && one !== 507), `The answer is a server error: ${answer}`)
    assert(isAccepted || expected !== 'accepted', `A request within the limits was refused: ${answer}`)
    assert(!isAccepted || expected !== 'refused', 'A request past a limit was accepted')
    assert(status < 300 || dataOf(before) === dataOf(this.#snapshot), 'A refused request has changed the store')
    return isAccepted
  }

  /** Fills a table past the API, where that would need a request for each row. */
  async propose(commands: readonly TableCommand[]): Promise<void> {
    this.story.push(`propose ${brief(commands)}`)
    const perBatch = 5000
    for (let at = 0; at < commands.length; at += perBatch) {
      const payloads = commands.slice(at, at + perBatch).map(encodeStoreCommand)
      const proposed = payloads.map((payload) => ({ kind: 'store', payload }) as const)
      for (const answer of await this.#node.node.proposeBatch(proposed, 'applied', 60_000))
        assert(
          'result' in answer && Object(answer.result).ok,
          `A command within the limits was refused: ${brief(answer)}`,
        )
    }
    await this.#check()
  }

  /** Moves the wall clock, which ends delays and waits. */
  async pass(durationMs: number): Promise<void> {
    this.story.push(`${durationMs} ms pass`)
    this.#node.clock.wallMs += durationMs
    await this.propose([{ op: 'sweep' }])
  }

  async #check(): Promise<void> {
    await this.#node.settle()
    if (this.limitsResults) this.#checkLimits()
    // An error has its stack here, and not in the answer of the API.
    this.#node.node.status()
    for (const path of ['/v1/status', '/metrics']) {
      const { status } = await this.#node.call('GET', path)
      await this.#node.settle()
      assert.equal(status, 200, `GET ${path} has failed`)
    }
    await this.#checkSnapshot()
  }

  #checkLimits(): void {
    const ceilings = ceilingsOf(this.store)
    for (const [measure, value] of censusOf(this.store, 'least')) {
      const ceiling = Math.max(ceilings[measure], this.#inherited.get(measure) ?? 0)
      assert(value <= ceiling, `The store holds ${value} ${measure}, and the limit is ${ceiling}`)
    }
  }

  async #checkSnapshot(): Promise<void> {
    const { store } = this
    const text = await textOf(store)
    if (text === this.#snapshot) return
    const loaded = await storeFrom(text, store.appliedIndex)
    const digestOf = (one: Store) => digestOfStore(one.copy(), async () => {})
    assert.equal(await digestOf(loaded), await digestOf(store), 'The snapshot gives another store')
    assert.equal(loaded.sizeBytes, store.sizeBytes, 'The snapshot gives a store of another size')
    this.#snapshot = text
  }
}

/** A snapshot without what a refusal may change: the time in its head, the audit record, and the count at its end. */
function dataOf(snapshot: string): string {
  return snapshot.slice(snapshot.indexOf('\n'), snapshot.lastIndexOf('\nend ')).replace(/\nu .*/g, '')
}
