// Keys as registers, with watches. Each value is written by one call, so reads can be checked for linearizability.

import { isDeepStrictEqual } from 'node:util'
import { type KeyEvent, SidecarError } from '../../../../src/js/client/client.ts'
import { History } from '../../history/history.ts'
import { findUnlinearizable } from '../../history/linearizability.ts'
import type { Program } from '../program.ts'
import type { Setting, Workload } from '../setting.ts'

const prefix = 'register/'
const keys = ['a', 'b', 'ç d'].map((name) => prefix + name)

/** What one watch has seen since it began, or since its last `reset`. */
interface View {
  readonly items: Map<string, unknown>
  /** The index of `synced`, or null before it. */
  syncedAt: number | null
  /** The index of the newest change of each key. */
  readonly newest: Map<string, number>
  readonly values: Set<unknown>
}

export class Keys implements Workload {
  readonly #setting: Setting
  readonly #history = new History()
  /** Where each value was written, as the answers and the watches say. */
  readonly #indexes = new Map<unknown, number>()
  readonly #views: View[] = []
  /** The open watches of each program. */
  readonly #current = new Map<Program, Set<() => View>>()
  /** The true items after each entry, by index. */
  readonly #states: ReadonlyMap<string, unknown>[] = [new Map()]

  constructor(setting: Setting) {
    const { watchers, invariants } = setting.site
    const itemOf = (key: string) => {
      const item = invariants.model.values.get(key)
      return item === undefined ? [] : [[key, JSON.parse(item.valueJson)] as const]
    }
    this.#setting = setting
    watchers.push({ committed: () => this.#states.push(new Map(keys.flatMap(itemOf))) })
  }

  start(program: Program): void {
    const { random } = program
    // Calls of the same turn share a request.
    const burst = () => Array.from({ length: random.pick([1, 1, 2, 4]) }, () => this.#use(program, random.pick(keys)))
    program.repeat('uses keys', 2000, () => Promise.all(burst()))
    this.#watch(program)
  }

  operate(operator: Program): void {
    this.start(operator)
  }

  async #use(program: Program, key: string): Promise<void> {
    const { raft, random } = program
    const value = program.mark('v')
    const kind = random.pick(['get', 'get', 'get', 'set', 'set', 'swap', 'delete', 'transaction'] as const)
    if (kind === 'get') await this.#read(program, key)
    else if (kind === 'delete') await this.#write(program, key, null, () => raft.kv.delete(key))
    else if (kind === 'set') await this.#write(program, key, value, () => raft.kv.set(key, value))
    else if (kind === 'swap') await this.#swap(program, key, value)
    else {
      const transaction = { then: [{ set: key, value }] }
      const write = async () => (await raft.transaction(transaction, { idempotencyKey: value })).results[0] ?? {}
      await this.#write(program, key, value, write)
    }
  }

  /** Returns the key's version, or null after a failure. */
  async #read(program: Program, key: string): Promise<number | null> {
    const read = this.#history.called('read', key, null)
    const item = await program.call('kv.get', () => program.raft.kv.get<string>(key))
    if (item instanceof SidecarError) return null
    this.#history.saw(read, item?.value ?? null)
    if (item !== null) this.#placed(item.value, item.modifiedIndex)
    return item?.modifiedIndex ?? 0
  }

  async #swap(program: Program, key: string, value: string): Promise<void> {
    const ifMatch = await this.#read(program, key)
    if (ifMatch === null) return
    const condition = ifMatch === 0 ? ({ ifNoneMatch: '*' } as const) : { ifMatch }
    await this.#write(program, key, value, () => program.raft.kv.set(key, value, condition))
  }

  async #write(program: Program, key: string, value: string | null, call: () => Promise<object>): Promise<void> {
    const write = this.#history.called('write', key, value)
    const answer = await program.call(`the write of ${value}`, call, { expects: ['condition-failed'] })
    if (answer instanceof SidecarError) {
      if (answer.outcome === 'not_applied' || answer.code === 'condition-failed') this.#history.void(write)
      return
    }
    this.#history.wrote(write)
    if (value !== null) this.#placed(value, (answer as { modifiedIndex: number }).modifiedIndex)
  }

  #placed(value: unknown, index: number): void {
    const first = this.#indexes.get(value) ?? index
    this.#indexes.set(value, first)
    if (first !== index || !(index > 0))
      this.#setting.violated(
        'each acknowledged call has its effect once',
        `${value} is written at ${first} and ${index}`,
      )
  }

  /** One watch lasts, and others begin now and then, so that faults also hit their first items. */
  #watch(program: Program): void {
    const open = new Set<() => View>()
    this.#current.set(program, open)
    const follow = async (signal: AbortSignal) => {
      let view = this.#newView()
      const current = () => view
      open.add(current)
      try {
        for await (const event of program.raft.kv.watch(prefix, { signal })) {
          if (event.type === 'reset') view = this.#newView()
          else this.#take(program, view, event)
        }
      } catch (error) {
        if (!signal.aborted) program.report(error)
      }
      open.delete(current)
    }
    void follow(new AbortController().signal)
    if (program.member !== null) return
    const others: AbortController[] = []
    program.repeat('opens watches', 700, async () => {
      if (others.length === 2) others.shift()?.abort()
      others.push(new AbortController())
      void follow((others.at(-1) as AbortController).signal)
    })
  }

  #newView(): View {
    const view: View = { items: new Map(), syncedAt: null, newest: new Map(), values: new Set() }
    this.#views.push(view)
    return view
  }

  #take(program: Program, view: View, event: Exclude<KeyEvent, { type: 'reset' }>): void {
    if (event.type === 'synced') {
      const { index } = event.data
      view.syncedAt ??= index
      if (!isDeepStrictEqual(view.items, this.#states[index]))
        program.violated('a watch misses nothing', `it shows ${[...view.items].join(' ')} at ${index}`)
      return
    }
    const { key, modifiedIndex } = event.data
    if (modifiedIndex < (view.newest.get(key) ?? 0))
      program.violated('a watch misses nothing', `${key} goes back from ${view.newest.get(key)} to ${modifiedIndex}`)
    view.newest.set(key, modifiedIndex)
    if (event.type !== 'set') {
      view.items.delete(key)
      return
    }
    view.items.set(key, event.data.value)
    view.values.add(event.data.value)
    this.#placed(event.data.value, modifiedIndex)
  }

  async finish(program: Program): Promise<void> {
    for (const key of keys) while ((await this.#read(program, key)) === null) await program.sleep(1000)
  }

  missing(): string | null {
    const wanted = this.#states.at(-1) ?? new Map()
    for (const [{ owner }, open] of this.#current) {
      const views = owner.isAlive ? [...open].map((current) => current()) : []
      const wrong = views.find(({ items, syncedAt }) => syncedAt === null || !isDeepStrictEqual(items, wanted))
      if (wrong) return `a watch of ${owner.name} shows ${[...wrong.items].join(' ')}, not ${[...wanted].join(' ')}`
    }
    return null
  }

  check(): void {
    const key = findUnlinearizable(this.#history.operations)
    if (key !== null) this.#setting.violated('clients see one register', `The history of ${key} is not linearizable`)
    for (const { syncedAt, newest, values } of this.#views) {
      const through = Math.max(0, ...newest.values())
      for (const [value, index] of this.#indexes) {
        if (syncedAt !== null && index > syncedAt && index < through && !values.has(value))
          this.#setting.violated('a watch misses nothing', `A watch from ${syncedAt} to ${through} lacks ${value}`)
      }
    }
  }
}
