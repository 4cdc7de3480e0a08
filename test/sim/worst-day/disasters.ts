// The ways back. Each stops the cluster, runs the operator's commands, and says what the next cluster must begin with.

import { FatalError, messageOf } from '../../../src/server/base/errors.ts'
import type { NewCommand } from '../../../src/server/node/contract.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { encodeStoreCommand } from '../../../src/server/store/command.ts'
import type { Store } from '../../../src/server/store/store.ts'
import type { Cluster } from '../clusters/truth.ts'
import {
  type KeepAs,
  lastIndexOf,
  lastUsed,
  newName,
  type Place,
  type Point,
  recover,
  restore,
  restoreUntil,
} from './commands.ts'
import { type Backup, type Day, type Host, timeoutMs } from './day.ts'
import { Era, fatalKey, isFatal, poison, type Row } from './era.ts'
import { copyBackups, operate, operateOnce, operateRestore, operateUndo, reset } from './operator.ts'
import { hasFirstSnapshot, settle } from './settle.ts'
import type { Restored } from './total-loss.ts'
import { erasure, resultsOf, type Traffic } from './traffic.ts'

/** What the first machine knew when the cluster stopped. */
export interface Ending {
  /** Its saved commit is not before this entry. */
  readonly sureIndex: number
  /** Its log is on disk through this entry. */
  readonly lastIndex: number
  readonly firstIndex: number
  readonly snapshotIndex: number
  readonly hasErased: boolean
  /** The commands whose results it has saved. */
  readonly results: ReadonlySet<number>
}

/** What clients must see in the next cluster. */
export interface Expected {
  readonly store: Store
  /** The commands whose results a repeated request must get. */
  readonly results: ReadonlySet<number>
}

/** A cluster to which an undo can return. */
interface Left {
  readonly era: Era
  readonly cluster: Cluster
  readonly ending: Ending
  readonly first: Host
  /** The old directory in which `first` keeps that cluster's files. */
  readonly old: string
  readonly rows: ReadonlyMap<Host, readonly Row[]>
  /** Whether an undo has already returned to it. */
  readonly isUsed?: true
}

/** Its first change is made before the store throws. */
export function fatalCommand({ beginning }: Era): NewCommand {
  const changes = ['half', fatalKey].map((key) => ({ op: 'set', key, json: '1' }) as const)
  const payload = encodeStoreCommand({ op: 'transactions', list: [{ changes }] })
  return { kind: 'store', key: `${fatalKey}${beginning}`, payload }
}

export type Trouble = 'none' | 'lag' | 'late erasure' | 'poison' | 'split' | 'split elsewhere' | 'fatal entry'

export class Disasters {
  readonly #day: Day
  readonly #traffic: Traffic
  #left: Left | null = null
  /** The log of the present cluster holds an entry that throws, so no undo could return to it. */
  #hasCrashed = false

  constructor(day: Day, traffic: Traffic) {
    this.#day = day
    this.#traffic = traffic
  }

  get canUndo(): boolean {
    return this.#left !== null
  }

  /** Ends all nodes after this trouble. The operator then works on `day.first`. */
  stop(trouble: Trouble, isOrderly: boolean): Ending {
    const day = this.#day
    const { hosts, first } = day
    settle(day)
    const sureIndex = day.era.lastIndex
    // A node saves its commit index in the background.
    day.run(3000)
    if (trouble !== 'none') day.tell(trouble)
    if (trouble === 'lag' || trouble === 'late erasure' || trouble === 'poison') this.#lag(trouble)
    if (trouble === 'split') this.#split(first)
    if (trouble === 'split elsewhere') this.#split(day.random.pick(day.others))
    this.#traffic.inTrouble()
    const { lastIndex } = day.node.status()
    day.run(200)
    const { node: firstNode } = day
    const results = isOrderly && trouble !== 'fatal entry' ? resultsOf(day, first) : new Set<number>()
    if (trouble === 'fatal entry') this.#crashStore()
    else if (isOrderly) day.result(Promise.all(hosts.map(({ node }) => node?.stop(1000))))
    // An erasure may compact the log while the node stops.
    const { firstIndex, snapshot } = firstNode.status()
    for (const host of hosts) {
      if (!isOrderly && day.random.chance(0.5)) host.losePower()
      else host.crash()
      host.app.isDown = false
      host.app.refused = 0
    }
    day.wires.heal()
    day.run(1000)
    const hasErased = firstNode.store.erasureIndex > day.era.beginning
    return { sureIndex, lastIndex, firstIndex, hasErased, snapshotIndex: snapshot?.index ?? 0, results }
  }

  /** `old` names an old directory of the first machine. Without it, the current files are recovered. */
  recover(ending: Ending, old?: string, keepAs?: KeepAs): Expected {
    const day = this.#day
    const { era, first } = day
    const { branches } = (first.cluster as Cluster).disks
    let entries: readonly Entry[] = []
    /** Only the disk knows how much of the log a power cut has left. Returns the entries that throw. */
    async function readLog(place: Place): Promise<number[]> {
      const lastIndex = await lastIndexOf(place, old)
      // An earlier run has replaced the log.
      if (branches.entryAt(first.name, lastIndex) === undefined) return []
      if (lastIndex < ending.lastIndex) day.world.violated('a recovery keeps the whole log', `It ends at ${lastIndex}`)
      // No node has appended the entries that pause a restored cluster.
      const entryAt = (_: unknown, at: number) =>
        (branches.entryAt(first.name, era.beginning + at + 1) ?? era.entries[at]) as Entry
      entries = Array.from({ length: lastIndex - era.beginning }, entryAt)
      return entries.filter(isFatal).map(({ index }) => index)
    }
    const fatal = operateOnce(day, first, readLog)
    const isFirstErased = (era.isErasing || ending.hasErased) && !hasFirstSnapshot(era, first, old)
    day.tell(`recover ${first.name}${fatal.length > 0 ? ' --without' : ''}`)
    const attempt = (without: readonly number[]) => (place: Place) =>
      recover({ ...place, ...(keepAs && { keepAs }) }, without, old)
    for (const index of fatal) this.#mustRefuse(attempt([]), `--without ${index}`)
    if (day.random.chance(0.2)) {
      const { index } = day.random.pick(entries.filter((entry) => !isFatal(entry)))
      this.#mustRefuse(attempt([...fatal, index]), `${index}`)
    }
    if (old === undefined) operate(day, first, async (place) => recover(place, await readLog(place)))
    else operateUndo(day, attempt(fatal))
    const { store, commands } = day.result(era.after(entries))
    const next = new Era(
      commands.map((each) => (each.index > ending.sureIndex ? { ...each, isUnsure: true } : each)),
      era.passable,
    )
    const firstKept = (after: number) => next.rows.find(({ index }) => index > after)?.index ?? next.positionAt(after)
    next.keptFrom =
      ending.firstIndex > era.beginning + 1 || isFirstErased ? firstKept(ending.firstIndex - 1) : era.keptFrom
    next.isErasing =
      store.erasureIndex >= ending.firstIndex || (era.isErasing && ending.firstIndex === era.beginning + 1)
    next.ownFrom = era.beginning
    next.isWhole = era.isWhole && ending.firstIndex === era.beginning + 1 && !isFirstErased
    next.hasState = hasStateAt(era, ending.snapshotIndex)
    first.app.mayMissBefore = next.keptFrom
    this.#begin(next, ending)
    return { store, results: ending.results }
  }

  restore(ending: Ending, backup: Backup): Expected {
    const day = this.#day
    day.tell(`restore ${day.first.name}`)
    copyBackups(day, day.first)
    operateRestore(day, (place) => restore(place, backup.path))
    return { store: this.#goBack(ending, backup, backup.index), results: backup.results }
  }

  /** `byTime`: the operator gives the time of the entry, which later entries may share. */
  restoreUntil(ending: Ending, given: number, byTime = false): Expected {
    const day = this.#day
    const { era, first, backups } = day
    const timeOf = (index: number) => era.entries[index - era.beginning - 1]?.timestampMs
    let index = given
    while (byTime && timeOf(index + 1) === timeOf(index)) index++
    // A cluster's first entries may have the time of the last kept one, which means the old log.
    const isOwnTime = timeOf(index) !== timeOf(era.beginning + 1)
    const point: Point =
      byTime && isOwnTime && given > era.beginning && index < ending.sureIndex
        ? { unixMs: timeOf(index) as number }
        : { index: given }
    if ('index' in point) index = given
    day.tell(`restore ${first.name} --until`)
    copyBackups(day, first)
    const paths = day.random.shuffled(backups.map(({ path }) => path))
    const path = operateRestore(day, (place) => restoreUntil(place, paths, point))
    const backup = backups.findLast((each) => each.era === era && each.index <= index) as Backup
    if (path !== backup.path) day.fail('a restore takes the newest backup before its point', `${path}, ${backup.path}`)
    return { store: this.#goBack(ending, backup, index), results: new Set([...backup.results, ...ending.results]) }
  }

  /** The first machine has restored a directory. The others are new, and each listener has the dump. */
  afterTotalLoss({ backup, index, listenerAt }: Restored): Expected {
    const day = this.#day
    const position = day.receiver.kind === 'listener' ? (listenerAt ?? backup.index) : 0
    for (const { app } of day.hosts) app.load(backup.era.rows.filter((row) => row.index <= position))
    const store = this.#goBack(null, backup, index)
    // The dump may be past poison that no cluster has skipped. That poison does not stop a copy of the dump either.
    for (const { index, json } of day.era.commands) if (json === poison && index < position) day.era.passable.add(index)
    return { store, results: backup.results }
  }

  /** Recovers the cluster from before the last command, from the old directory of the machine that ran the command. */
  undo(): Expected {
    const day = this.#day
    const left = this.#left as Left
    const { era, cluster, ending, first, old, rows } = left
    day.tell('undo')
    day.era = era
    day.first = first
    first.use(first.directory, cluster)
    for (const [{ app }, earlier] of rows) {
      // Without a position, no node can notice that the application has gone on.
      if (!day.receiver.hasPosition) day.world.excuse('listener ahead')
      if (!day.receiver.hasPosition || day.random.chance(0.5)) app.load(earlier)
    }
    const keepAs = left.isUsed && { name: operateOnce(day, first, newName), plan: null }
    const expected = this.recover(ending, old, keepAs)
    first.app.mayMissBefore = Number.POSITIVE_INFINITY
    // A recovery leaves its old directory as it was, so the operator can return to it again.
    this.#left &&= { ...left, isUsed: true }
    return expected
  }

  #goBack(ending: Ending | null, backup: Backup, index: number): Store {
    const day = this.#day
    const { era } = backup
    const { store, commands } = day.result(era.after(era.entries.slice(0, index - era.beginning)))
    const next = new Era(commands, era.passable)
    next.givenUp = era.entries.slice(index - era.beginning)
    // The first snapshot of a cluster brings its own kept commands along.
    next.keptFrom = backup.index === era.beginning ? era.keptFrom : era.positionAt(backup.index)
    next.isErasing = store.erasureIndex > backup.index || (era.isErasing && backup.index === era.beginning)
    next.isWhole = false
    next.hasState = hasStateAt(era, backup.index)
    day.first.app.mayMissBefore = Number.POSITIVE_INFINITY
    this.#begin(next, ending)
    return store
  }

  /** The other machines are reset, or replaced by new ones. `ending` is null when all machines were lost. */
  #begin(next: Era, ending: Ending | null): void {
    const day = this.#day
    const { era, first, hosts, random } = day
    const cluster = first.cluster as Cluster
    const rows = new Map(hosts.map((host) => [host, host.app.rows]))
    const areLost = ending === null || random.chance(0.3)
    day.era = next
    next.founder = first.name
    next.beganMs = day.unixMs
    first.use(first.directory, day.truth.begin('gone back'))
    for (const host of day.others) {
      if (areLost) host.loseDisk()
      reset(day, host)
    }
    const old = operateOnce(day, first, lastUsed)
    this.#left = areLost || this.#hasCrashed || old === null ? null : { era, cluster, ending, first, old, rows }
    this.#hasCrashed = false
    for (const host of hosts) host.wholeFrom = 0
  }

  #mustRefuse(command: (place: Place) => Promise<void>, words: string): void {
    const day = this.#day
    const files = () => [...day.first.disk.files.keys()].sort().join()
    const before = files()
    let answer = 'It has accepted that'
    try {
      operateOnce(day, day.first, command)
    } catch (error) {
      if (!(error instanceof FatalError)) throw error
      answer = messageOf(error)
    }
    if (!answer.includes(words) || files() !== before)
      day.fail('recover leaves out exactly the entries that throw', `Expected "${words}": ${answer}`)
  }

  /** The cluster acknowledges commands that some applications do not get. */
  #lag(trouble: Trouble): void {
    const { hosts, random } = this.#day
    const count = 1 + random.below(25)
    const troubleAt = random.below(count)
    for (let at = 0; at < count; at++) {
      if (random.chance(0.3)) random.pick(hosts).app.isDown = true
      const order = this.#traffic.newOrder()
      if (at === troubleAt && trouble === 'poison') this.#traffic.commit({ ...order, payload: Buffer.from(poison) })
      else if (at === troubleAt && trouble === 'late erasure') this.#traffic.commit(erasure)
      else this.#traffic.commit(order)
    }
  }

  /** One machine leads alone, and the others commit other commands under the same indexes. */
  #split(lone: Host): void {
    const day = this.#day
    const { random, hosts } = day
    const others = hosts.filter((host) => host !== lone)
    const nodeOf = (host: Host) => host.node as RaftNode
    day.letLead(lone)
    day.run(200)
    for (const other of others) day.wires.cut(lone.name, other.name)
    for (let count = 1 + random.below(8); count > 0; count--)
      nodeOf(lone)
        .proposeCommitted(this.#traffic.newOrder(), 500)
        .catch(() => {})
    day.until('the majority elects a leader', () => others.some((host) => nodeOf(host).leader()?.self))
    for (let count = 1 + random.below(8); count > 0; count--)
      day.result(nodeOf(random.pick(others)).proposeCommitted(this.#traffic.newOrder(), timeoutMs))
  }

  #crashStore(): void {
    const day = this.#day
    const { node } = day
    for (const command of [this.#traffic.newOrder(), fatalCommand(day.era), this.#traffic.newOrder()])
      node.proposeCommitted(command, timeoutMs).catch(() => {})
    day.until('the store crashes', () => day.hosts.some(({ isRunning }) => !isRunning))
    day.run(200)
    this.#hasCrashed = true
  }
}

/** Whether the snapshot at this entry has a state that hooks with snapshots can load. */
function hasStateAt(era: Era, index: number): boolean {
  return index > era.beginning ? era.positionAt(index) > 0 : era.hasState
}
