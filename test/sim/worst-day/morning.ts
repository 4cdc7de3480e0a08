// Starts the machines after a way back, and compares all that a client can see with what the old cluster had.

import { CompactedError } from '../../../src/server/base/errors.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import { parseStoreCommand } from '../../../src/server/store/command.ts'
import { noteSkip } from '../../../src/server/store/listeners.ts'
import type { Store } from '../../../src/server/store/store.ts'
import { type Day, type Host, oneDayMs, timeoutMs } from './day.ts'
import { type Expected, fatalCommand } from './disasters.ts'
import { bytesOf, type Era, fatalKey, poison, type Row, rowOf, textOf } from './era.ts'
import { copyFirstSnapshot } from './operator.ts'
import { continuesFrom, settle } from './settle.ts'
import { noteAbsence, type Traffic } from './traffic.ts'

/** `old` is the cluster that has just ended. */
export function startAgain(day: Day, traffic: Traffic, old: Era, { store, results }: Expected): void {
  const { first, hosts, random } = day
  for (const host of hosts) chooseDatabase(day, host)
  if (random.chance(0.2) && day.era.commands.every(({ json }) => json !== poison)) copyFirstSnapshot(day)
  startAmidCrashes(day, first)
  day.until('the new cluster begins', () => day.era.lastIndex > 0)
  if (day.receiver.kind === 'listener') addLaterSkips(day, store)
  compareStores(day, day.result(bytesOf(store.copy())))
  if (day.era.beginning <= old.lastIndex) day.fail('no index repeats', `${day.era.beginning}`)
  traffic.catchUp([first])
  compareReads(day, first, old)
  repeatRequests(day, old, results)
  // Otherwise no history with listeners would last until its restored log is shortened.
  if (day.holdsWholeLog && day.plan.isCompacting && day.world.random(`hold ${day.era.beginning}`).chance(0.6)) {
    day.pass('a day passes', oneDayMs)
    traffic.catchUp([first])
  }
  // The first snapshot must still reach the others after a later one.
  if (random.chance(0.3)) traffic.backUp()
  for (const host of day.others) startAmidCrashes(day, host)
  traffic.catchUp()
  for (const host of hosts) {
    host.app.lossShare = 0
    host.app.mayMissBefore = Number.POSITIVE_INFINITY
    noteAbsence(day, host)
  }
  compareReads(day, random.pick(hosts), old)
  traffic.resume()
  traffic.lock()
}

/** An application may have kept its state or lost it, and a database may be loaded from an older dump. */
function chooseDatabase({ receiver, random, era }: Day, { app }: Host): void {
  app.lossShare = 0.2
  if (!receiver.hasPosition || random.chance(0.5)) return
  const dumps = era.reachableRows.filter(({ index }) => index >= era.keptFrom || random.chance(0.1))
  const position = receiver.isMachine || dumps.length === 0 || random.chance(0.15) ? 0 : random.pick(dumps).index
  app.load(era.rows.filter(({ index }) => index <= position))
}

/** The crashes hit the delivery of the kept commands. */
function startAmidCrashes(day: Day, host: Host): void {
  const { random, world } = day
  host.start()
  while (random.chance(0.4)) {
    const { rows } = host.app
    world.run(world.nowMs + 3000, () => host.app.rows !== rows)
    day.run(random.below(12))
    if (random.chance(0.5)) host.losePower()
    else host.crash()
    if (day.receiver.isMachine) host.app.load([])
    host.start()
  }
}

/**
 * A skip after the restored point counts too, if the files reach it. Only the restored store shows how far they reach,
 * but each such skip must be exactly what the old cluster has committed.
 */
function addLaterSkips(day: Day, store: Store): void {
  const { store: restored } = day.result(day.era.after([]))
  for (const { kind, payload } of day.era.givenUp) {
    const order = kind === 'store' ? parseStoreCommand(payload) : null
    if (order?.op !== 'skip' || order.index > store.appliedIndex || store.skips.skipOf(order.index)) continue
    const { index, reason, after } = order
    if (restored.skips.skipOf(index)?.reason !== reason) continue
    store.skips.skip({ index, reason })
    if (after !== undefined) noteSkip(store.listeners, { index, after })
  }
}

function compareStores(day: Day, wanted: Buffer): void {
  // The result of an entry that is left out is the product's choice.
  const linesOf = (bytes: Buffer) => new Set(`${bytes}`.split('\n').filter((line) => !line.includes(fatalKey)))
  const [old, now] = [linesOf(wanted), linesOf(day.result(day.era.firstStore()))]
  const [lost, added] = [[...old].filter((line) => !now.has(line)), [...now].filter((line) => !old.has(line))]
  const quote = (lines: readonly string[]) => lines.slice(0, 3).map((line) => line.slice(0, 200))
  if (lost.length + added.length > 0)
    day.fail('the store is as it was', `It lacks ${lost.length} rows: ${quote(lost)}. It has new ones: ${quote(added)}`)
}

/** Reads as `watch()` does, from a position of this history and from one that it has lost. */
function compareReads(day: Day, host: Host, old: Era): void {
  const { era, random } = day
  const kept = era.rows.map(({ index }) => index).filter((index) => index >= era.keptFrom)
  // With probes, no command may follow the oldest kept position.
  const lists = [kept, era.rows.map(({ index }) => index)].filter((list) => list.length > 0)
  for (const after of [0, era.keptFrom, ...lists.map((list) => random.pick(list))]) {
    const { rows, through } = read(day, host, after)
    const isUnsure = era.rows.some(({ index, isUnsure }) => isUnsure && index === after)
    if (rows === null && (isUnsure || after < watchesFrom(day, host))) continue
    const wanted = era.rows.filter(({ index }) => index > after && index <= through)
    const [got, all] = [rows, wanted].map((list) => list?.map((row) => textOf({ ...row, version: 1 })).join(', '))
    if (got !== all) day.fail('a watch continues from any kept command', `After ${after}, it gets ${got}, not ${all}`)
  }
  const own = new Set(era.commands.map(textOf))
  for (const { index } of old.rows.filter((row) => row.index < era.beginning && !own.has(textOf(row))).slice(-8))
    if (read(day, host, index).rows !== null) day.fail('a watch of a lost command is told', `It continues at ${index}`)
}

/** A watch needs a position among the kept commands, or the start of a whole history. */
function watchesFrom(day: Day, host: Host): number {
  const { era, receiver } = day
  const { firstIndex } = (host.node as RaftNode).status()
  const keepsCommands = era.rows.some(({ index }) => index > era.keptFrom && index <= era.beginning)
  // A machine that joins gets the newest snapshot, if that has the state of hooks, or if no commands are kept.
  if ((receiver.hasSnapshots || !keepsCommands) && host.name !== era.founder && firstIndex > era.beginning + 1)
    return firstIndex
  const from = continuesFrom(day, host)
  return from === 0 && era.isWhole ? 0 : from + 1
}

/** `rows` is null when the node refuses the position. */
function read(day: Day, host: Host, after: number): { readonly rows: readonly Row[] | null; readonly through: number } {
  const node = host.node as RaftNode
  const [rows, last] = [[] as Row[], node.store.appliedIndex]
  let through = after
  try {
    while (through < last) {
      const page = day.result(node.readCommitted(through, 1 + day.random.below(40), 100_000))
      if (page.through <= through) day.fail('a watch moves on', `It stays at ${through}`)
      rows.push(...page.commands.map((command) => rowOf(command)))
      through = page.through
    }
  } catch (error) {
    day.world.tell(host.name, `watch ends at ${through}: ${error}`)
    if (error instanceof CompactedError) return { rows: null, through: last }
    throw error
  }
  return { rows: rows.filter(({ json }) => json !== poison), through }
}

/** A repeated request of this history takes no effect again, and gets its first answer. */
function repeatRequests(day: Day, old: Era, results: ReadonlySet<number>): void {
  const { node, random, receiver } = day
  // The comparison of the stores has shown that no key is missing.
  const kept = day.requests.filter(
    ({ command, answer }) => node.store.find(command.key ?? '')?.id.index === answer.index,
  )
  for (const { command, answer } of [...kept.slice(-6), ...random.shuffled(kept).slice(0, 6)]) {
    const hasResult = command.kind === 'store' || receiver.kind !== 'hooks' || results.has(answer.index)
    const outcome = day.outcome(
      hasResult ? node.propose(command, timeoutMs) : node.proposeCommitted(command, timeoutMs),
    )
    const got =
      outcome?.status === 'fulfilled'
        ? { ...outcome.value, ...(!hasResult && { result: answer.result }) }
        : String(outcome?.reason)
    const [first, repeat] = [{ ...answer, duplicate: true }, got].map((each) => JSON.stringify(each))
    if (first !== repeat) day.fail('a repeated request gets its first answer', `${command.key}: ${first}, ${repeat}`)
  }
  const fatal = fatalCommand(old)
  if (node.store.find(fatal.key ?? '') === null) return
  day.outcome(node.propose(fatal, timeoutMs))
  settle(day, [day.first])
}
