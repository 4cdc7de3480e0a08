// A cluster's committed log, and a backup directory in memory that saves and restores it with the production code.

import assert from 'node:assert/strict'
import { basename, dirname } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { beginningAfter } from '../../src/server/raft/beginning.ts'
import type { Entry, EntryId } from '../../src/server/raft/entry.ts'
import type { TermStart } from '../../src/server/raft/history.ts'
import { saveLog } from '../../src/server/recovery/backups/save-log.ts'
import { chooseRestore } from '../../src/server/recovery/choice.ts'
import type { Point } from '../../src/server/recovery/plan.ts'
import { commandDigest } from '../../src/server/storage/command-digest.ts'
import { createDurably } from '../../src/server/storage/disk/disk.ts'
import { decodePart } from '../../src/server/storage/snapshots/application-part.ts'
import { encodeStoreCommand } from '../../src/server/store/command.ts'
import { decodeStore, encodeStore } from '../../src/server/store/snapshot.ts'
import { Store } from '../../src/server/store/store.ts'
import { collect } from './delivery/fixtures.ts'
import { entry, type GivenFields } from './entries.ts'
import { MemoryDisk } from './storage/memory-disk.ts'
import { encodeSnapshot, snapshotMetadata } from './storage/storage-kit.ts'

const startMs = Date.UTC(2030, 0)
let nowMs = startMs
const replay = { digest: commandDigest, nextTurn, onProgress: () => {} }

export function letTimePass(ms: number): void {
  nowMs += ms
}

/** The committed log of a cluster. Entries 1 to 3 after its base set it up, and all later ones are commands. */
export class Cluster {
  entries: Entry[] = []
  history: TermStart[]
  /** The node no longer has the entries before this one. */
  keptFrom = 0
  readonly base: EntryId

  /** With `source`, the cluster is a restored one. */
  constructor(source?: Cluster) {
    nowMs += 60_000
    const after = beginningAfter({ index: 0, term: 0 }, nowMs)
    this.base = { index: after.index, term: source?.entries.at(-1)?.term ?? after.term }
    this.history = [{ term: this.base.term, id: 0, from: after.index }]
    this.elect(after.term + 1)
    this.add({ kind: 'store', payload: encodeStoreCommand({ op: 'version', version: 13 }) })
    this.add({ kind: 'store', payload: encodeStoreCommand({ op: 'listeners', members: ['n1'], lastCommand: 0 }) })
  }

  /** The index of the entry with this number. */
  at(number: number): number {
    return this.base.index + number
  }

  add(fields: GivenFields): void {
    const { term } = this.history.at(-1) as TermStart
    this.entries.push(
      entry({
        term,
        index: this.at(this.entries.length + 1),
        timestampMs: ++nowMs,
        clusterTimeMs: nowMs - startMs,
        ...fields,
      }),
    )
  }

  elect(term: number): void {
    this.history.push({ term, id: ++nowMs, from: this.at(this.entries.length + 1) })
    this.add({ kind: 'noop', sequence: nowMs })
  }

  through(number: number): this {
    while (this.entries.length < number) this.add({})
    return this
  }

  /** A copy whose disk went back to this entry, and whose next leader has the same term as that of this cluster. */
  fork(number: number): Cluster {
    const history = this.history.filter(({ from }) => from <= this.at(number))
    return Object.assign(new Cluster(), { base: this.base, entries: this.entries.slice(0, number), history })
  }
}

export class Directory {
  readonly memory = new MemoryDisk()
  disk = this.memory.mount()

  get names(): string[] {
    return [...this.memory.files().keys()].map((path) => path.replace('/backups/', '')).sort()
  }

  get logs(): string[] {
    return this.names.filter((name) => name.endsWith('.log'))
  }

  read(name: string): Buffer {
    return Buffer.from(this.memory.files().get(`/backups/${name}`) as Buffer)
  }

  async write(name: string, bytes: Uint8Array): Promise<void> {
    const path = `/backups/${name}`
    await this.disk.makeDirectory(dirname(path))
    await createDurably(this.disk, dirname(path), basename(path), (file) => file.write(bytes, 0))
  }

  async add(other: Directory, names = other.names): Promise<this> {
    for (const name of names) await this.write(name, other.read(name))
    return this
  }

  async backUp({ entries, history }: Cluster, ending = '.snapshot'): Promise<string> {
    const { index, term, timestampMs, clusterTimeMs } = entries.at(-1) as Entry
    const bytes = await collect(encodeStore((await storeAfter(entries)).copy(), nextTurn))
    const metadata = snapshotMetadata(index, term, { timestampMs, clusterTimeMs, history: [...history] })
    const name = `${new Date(++nowMs).toISOString().replaceAll(':', '-')}${ending}`
    await this.write(name, encodeSnapshot(metadata, [], 'orders', [bytes]).bytes)
    return name
  }

  /** The node serves ten new entries in a page. */
  async save(cluster: Cluster, newBackup: string | null = null, goesBack = newBackup !== null) {
    const { entries, history, keptFrom } = cluster
    const through = entries.at(-1)?.index ?? 0
    async function read(from: number) {
      const page = entries.filter(({ index }) => index >= from && index <= from + 10)
      const records = Buffer.concat(page[0]?.index === from && from >= keptFrom ? page.map(({ record }) => record) : [])
      return { records, through, isConfirmed: true, termId: history.findLast((each) => each.from <= from)?.id ?? 0 }
    }
    const saving = { disk: this.disk, directory: '/backups', read, makeRoom: async () => {} }
    return (await saveLog({ ...saving, goesBack, newBackup: newBackup && `/backups/${newBackup}` })).entries
  }

  /** Resolves with the last entry, and the indexes of the kept commands. */
  async restore(point: Point | null = null, listenerAt?: number) {
    // The disk in memory lists no subdirectories.
    const inTop = [...new Set(this.names.map((name) => name.replace(/\/.*/, '')))]
    const list = async (path: string) => (path === '/backups' ? inTop : await this.disk.list(path))
    const disk = { list, open: (path: string) => this.disk.open(path, 'read') }
    const given = { disk, path: '/backups', contents: this.names.filter((name) => !name.includes('/')) }
    const plan = await chooseRestore({ ...replay, ...given, point, listenerAt })
    assert.ok(plan.kind === 'saved-log')
    const kept: number[] = []
    for await (const { index } of (await decodePart(plan.application()))?.kept?.commands ?? []) kept.push(index)
    await plan.close()
    return { ...plan, kept, index: plan.last.index }
  }

  async restoreOne(name: string) {
    const plan = await chooseRestore({
      ...replay,
      disk: this.disk,
      path: `/backups/${name}`,
      contents: null,
      point: null,
    })
    await plan.close()
    return plan
  }

  /** Resolves with the message of the refusal, after it has restored the point that this message names last. */
  async refusal(reachable: number): Promise<string> {
    const { message } = await this.restore().then(
      () => assert.fail('it was not refused'),
      (error) => error,
    )
    assert.match(message, new RegExp(`Nothing was changed.*${reachable}`, 's'))
    assert.equal((await this.restore({ index: reachable })).index, reachable)
    return message
  }
}

async function storeAfter(entries: readonly Entry[]): Promise<Store> {
  const empty = encodeStore(new Store(commandDigest, null).copy(), nextTurn)
  const metadata = snapshotMetadata((entries[0] as Entry).index - 1, 1, { timestampMs: 0, clusterTimeMs: 0 })
  const store = new Store(commandDigest, await decodeStore(empty, metadata, nextTurn))
  for (const each of entries) store.apply(each)
  return store
}
