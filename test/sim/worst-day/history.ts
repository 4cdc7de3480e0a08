// One worst day. A cluster works, and goes back up to three times: by a recovery, a restore, a restore to a point or an
// undo. Each time, clients must see what the old cluster had at that point, or a message must name the loss.
// Many days go on: the machines save their log through further ways back, until all of them are lost.

import { Archive } from './archive.ts'
import { Day } from './day.ts'
import { Disasters, type Expected, type Trouble } from './disasters.ts'
import { poison } from './era.ts'
import { startAgain } from './morning.ts'
import type { DayPlan } from './plan.ts'
import { chooseFiles, TotalLoss } from './total-loss.ts'
import { Traffic } from './traffic.ts'

/** Must be called from a macrotask. The world of the day has the result. */
export function runWorstDay(plan: DayPlan, listener?: (line: string) => void): Day {
  const day = new Day(plan, listener)
  const traffic = new Traffic(day)
  const disasters = new Disasters(day, traffic)
  day.play(() => {
    traffic.catchUp()
    function suffer(count: number) {
      for (let left = count; left > 0; left--) {
        traffic.work(day.random.below(30))
        const old = day.era
        startAgain(day, traffic, old, goBack(day, traffic, disasters))
      }
    }
    function goOn() {
      traffic.work(5)
      traffic.backUp()
      traffic.catchUp()
    }
    suffer(plan.disasters)
    goOn()
    if (plan.totalLosses === 0 || !hasWholeBackups(day)) return
    const archive = new Archive(day, traffic)
    archive.startTimers()
    for (let left = plan.totalLosses; left > 0; left--) {
      do archive.withLog(day.random.pick(day.hosts))
      while (archive.copies.length === 0)
      suffer(day.random.below(3))
      traffic.work(10 + day.random.below(30))
      const old = day.era
      startAgain(day, traffic, old, loseEverything(day, disasters, archive))
    }
    goOn()
  })
  return day
}

/** A backup alone cannot bring back hooks without snapshots. */
function hasWholeBackups({ receiver }: Day): boolean {
  return receiver.kind !== 'hooks' || receiver.hasSnapshots === true
}

function loseEverything(day: Day, disasters: Disasters, archive: Archive): Expected {
  const { random, receiver, hosts } = day
  const troubles: Trouble[] = ['none', 'lag', 'late erasure']
  if (receiver.kind !== 'none') troubles.push('poison')
  if (hosts.length > 1) troubles.push('split')
  const ending = disasters.stop(random.pick(troubles), false)
  for (const host of hosts) archive.copy(host)
  day.first = random.pick(hosts)
  // A plan is cheap beside the history, so the operator first tries other sets of files.
  for (let left = 3; left > 0; left--) new TotalLoss(day, archive, chooseFiles(day, archive)).explore()
  const loss = new TotalLoss(day, archive, chooseFiles(day, archive))
  const requests = loss.explore()
  return disasters.afterTotalLoss(ending, loss.restore(random.pick([...requests.slice(0, 1), ...requests])))
}

function goBack(day: Day, traffic: Traffic, disasters: Disasters): Expected {
  const { random, receiver, hosts } = day
  const ways = ['recover', 'recover', 'until', 'until', hasWholeBackups(day) ? 'restore' : 'recover']
  const way = disasters.canUndo && random.chance(0.3) ? 'undo' : random.pick(ways)
  const troubles: Trouble[] = ['none', 'lag', 'fatal entry']
  if (receiver.kind !== 'none') troubles.push('poison')
  if (way === 'recover') troubles.push('late erasure')
  if (hosts.length > 1) troubles.push('split', 'split', 'split elsewhere')
  day.first = random.pick(hosts)
  const stop = () => disasters.stop(way === 'undo' ? 'none' : random.pick(troubles), random.chance(0.5))
  if (way === 'recover') return disasters.recover(stop())
  if (way === 'undo') {
    stop()
    const ending = disasters.undo()
    return random.chance(0.4) ? disasters.recover(ending) : { store: null, results: new Set() }
  }
  const usable = () => day.backups.filter(({ era, index }) => era === day.era && index >= day.first.wholeFrom)
  while (usable().length === 0 || random.chance(0.3)) {
    traffic.backUp()
    traffic.work(random.below(15))
  }
  const ending = stop()
  // An erasure that had to wait removes the log up to the moment at which it ends.
  if (ending.hasErased) day.first.wholeFrom = Math.max(day.first.wholeFrom, ending.firstIndex - 1)
  if (way === 'restore' || usable().length === 0) return disasters.restore(ending, random.pick(day.backups))
  const from = usable()[0]?.index ?? 0
  // The points at a command that is skipped later, and at its hold.
  const skips = day.era.commands.flatMap(({ index, json }) => (json === poison ? [index, index + 1] : []))
  const edges = [...usable().map(({ index }) => index), ...skips, ending.sureIndex]
  const index = random.chance(0.4) ? random.pick(edges) : from + random.below(ending.sureIndex - from + 1)
  return disasters.restoreUntil(ending, Math.min(Math.max(index, from), ending.sureIndex), random.chance(0.5))
}
