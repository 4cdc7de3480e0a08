// Brings all machines up to date, by following the advice of the status. The operator touches an application only
// when its node says that it has stopped, and fails the history if that application should have continued.

import { SkipError } from '../../../src/server/base/errors.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import { type Day, type Host, obstacleOf, shortLog, timeoutMs } from './day.ts'

/** An obstacle that lasts this long needs the operator. */
const stoppedAfterMs = 3000

/** Starts these nodes, and waits until they vote and their applications have everything. */
export function settle(day: Day, hosts: readonly Host[] = day.hosts): void {
  const obstacles = new Map<Host, { readonly text: string; readonly sinceMs: number }>()
  const helped = new Set<Host>()
  function isWell(host: Host): boolean {
    const { node, app } = host
    if (!node?.leader() || node.store.version === 0) return false
    const obstacle = obstacleOf(host)
    if (obstacle === null) {
      obstacles.delete(host)
      const voters = node.status().configuration.members.filter(({ role }) => role === 'voter')
      const hasAll = day.receiver.kind === 'none' || app.position === day.era.positionAt(Number.POSITIVE_INFINITY)
      if (!hasAll && host.listener?.probing === 'no probes') reportGap(day, host)
      const isConfirmed = day.probing === 'no probes' || hasConfirmed(day, node)
      return (
        hasAll && isConfirmed && voters.length >= hosts.length && node.appliedIndex('application') >= day.era.lastIndex
      )
    }
    const text = `${app.position} ${obstacle.slice(0, 40)}`
    const { nowMs } = day.world
    if (obstacles.get(host)?.text !== text) obstacles.set(host, { text, sinceMs: nowMs })
    const isNamed = obstacle.includes(`${app.refused}`) || node.status().listener?.stopsAt === app.refused
    if (app.refused > 0 && isNamed) skip(day, node, app.refused)
    else if (nowMs - (obstacles.get(host)?.sinceMs ?? 0) > stoppedAfterMs && /empt|database|dump/.test(obstacle)) {
      replaceDatabase(day, host, obstacle, helped.has(host))
      helped.add(host)
      obstacles.delete(host)
    }
    return false
  }
  for (const host of hosts) host.start()
  day.until('all machines catch up', () => !hosts.map(isWell).includes(false))
  for (const { app, name } of hosts)
    if (!day.era.beginsWith(app.rows)) day.fail('an application has the commands of its history', name)
}

/** No command follows that would show a refused position, or a poison that is still to be skipped. */
function hasConfirmed({ era }: Day, node: RaftNode): boolean {
  const { positionAgeMs, ownPosition, deliveredIndex = 0 } = node.status().listener ?? {}
  return positionAgeMs !== null && ownPosition === undefined && deliveredIndex >= era.lastIndex
}

/** Without probes, a node can report a gap only together with a command. */
function reportGap(day: Day, { node, app }: Host): void {
  const last = day.era.positionAt(Number.POSITIVE_INFINITY)
  if (node === null || last <= day.era.beginning || last >= node.status().firstIndex || app.isDown) return
  day.world.excuse('quiet gap')
  day.outcome(node.proposeCommitted({ kind: 'json', payload: Buffer.from('"after the gap"') }, timeoutMs))
}

function skip(day: Day, node: RaftNode, index: number): void {
  if (day.hosts.some((host) => host.node?.store.skips.skipOf(index))) return
  const outcome = day.outcome(node.skip(index, 'plain', timeoutMs))
  const error: unknown = outcome?.status === 'rejected' ? outcome.reason : null
  // Another member may not know yet where its application is.
  if (error !== null && !(error instanceof SkipError && error.code === 'member-unreachable'))
    day.fail('a rejected command can be skipped', String(error))
  if (index <= day.era.beginning) day.tell('skip of a kept command')
}

function replaceDatabase(day: Day, host: Host, obstacle: string, isSecondTime: boolean): void {
  const { era, receiver, random } = day
  const { app } = host
  const from = continuesFrom(day, host)
  const isUnsure = era.rows.some(({ index, isUnsure }) => isUnsure && index === app.position)
  // After an undo, the database on that machine may have been in another history.
  const isOwn = host.name === era.founder && app.position > era.ownFrom && !day.story.includes('undo')
  const isDoubtful = !era.beginsWith(app.rows) || (isUnsure && !receiver.hasTimestamp && !isOwn)
  const mayStop =
    receiver.kind === 'listener'
      ? isDoubtful || app.position < from
      : isDoubtful && (!receiver.hasSnapshots || !era.hasState || app.position > era.beginning)
  if (!mayStop) {
    const invariant = receiver.kind === 'listener' ? 'a listener continues from any kept command' : 'hooks continue'
    day.fail(invariant, `${host.name} is at ${app.position}, and commands are kept after ${from}: ${obstacle}`)
  }
  day.tell(`${host.name} needs another database`)
  const dumps = era.reachableRows.filter(({ index, isUnsure }) => index >= from && (!isUnsure || receiver.hasTimestamp))
  if (dumps.length === 0 && obstacle.includes('only a positionTimestamp') && followUnsureAdvice(day, host, obstacle))
    return
  const dump = isSecondTime || dumps.length === 0 ? dumps.at(-1) : random.pick(dumps)
  const position = dump?.index ?? Number.POSITIVE_INFINITY
  app.load(receiver.kind === 'listener' ? era.reachableRows.filter(({ index }) => index <= position) : [])
}

/**
 * Every command that the node must have kept is unsure, so only its advice shows which database fits. Returns false if
 * the advice needs a database from this history first.
 */
function followUnsureAdvice({ era }: Day, { app }: Host, advice: string): boolean {
  const [, first, last = first] = /whose position is (?:between )?(\d+)(?: and (\d+))?/.exec(advice) ?? []
  const rows = era.reachableRows.filter(({ index }) => index <= Number(last))
  const time = /answer with the positionTimestamp (\S+Z)/.exec(advice)?.[1] ?? ''
  if ((rows.at(-1)?.index ?? 0) >= Number(first)) app.load(rows)
  else if (era.beginsWith(app.rows)) app.vouched = { index: app.position, timestampMs: Date.parse(time) }
  else return false
  return true
}

/** The oldest position from which this node must still have the commands. */
export function continuesFrom(day: Day, host: Host): number {
  const { era, plan } = day
  const { node } = host
  const { firstIndex, lastIndex } = (node as RaftNode).status()
  const isLong = plan.isCompacting && !day.holdsWholeLog && lastIndex - era.beginning > shortLog.maxLogEntries
  const isErased = era.isErasing || (node as RaftNode).store.erasureIndex > era.beginning
  const isCompacted = firstIndex > era.beginning + 1 || !hasFirstSnapshot(era, host)
  return isCompacted && (isLong || isErased) ? firstIndex : era.keptFrom
}

/** A power cut can undo a compaction, but the first snapshot stays removed. */
export function hasFirstSnapshot({ beginning }: Day['era'], { disk, directory }: Host, old?: string): boolean {
  const start = `${directory}/${old === undefined ? '' : `${old}/`}${String(beginning).padStart(15, '0')}-`
  return [...disk.files.keys()].some((path) => path.startsWith(start))
}
