// Every machine is lost, and only copies of their backup directories are left. The operator tries points and dumps, and
// then restores. Invariant: a restore reaches exactly the point that the files allow, and each refusal has a reason.

import { FatalError } from '../../../src/server/base/errors.ts'
import { createDurably } from '../../../src/server/storage/disk/disk.ts'
import { type Archive, savedPath } from './archive.ts'
import { type DirectoryRequest, type Point, restoreDirectory, tryDirectory } from './commands.ts'
import type { Backup, Day } from './day.ts'
import { type Era, poison } from './era.ts'
import { operate, operateOnce } from './operator.ts'
import { type Contents, type Files, timeOf } from './saved.ts'

/** An entry of one of the clusters so far. */
interface Target {
  readonly era: Era
  readonly index: number
}

export interface Restored {
  readonly backup: Backup
  readonly index: number
  /** The position of the dump from which the listeners continue. */
  readonly listenerAt: number | undefined
}

/** The directory of one machine, or those of several in one, each from any moment. A file may be damaged or missing. */
export function chooseFiles({ random }: Day, { copies }: Archive): Files {
  const pick = () => random.pick(copies.slice(-random.pick([3, 15, copies.length])))
  const files = new Map(Array.from({ length: random.pick([1, 1, 2, 3, 6]) }, pick).flatMap((copy) => [...copy]))
  const logs = [...files].filter(([name]) => name.endsWith('.log'))
  if (logs.length === 0 || random.chance(0.6)) return files
  const [name, bytes] = random.pick(logs)
  const at = random.below(random.pick([32, bytes.length]))
  if (random.chance(0.4)) files.delete(name)
  else if (random.chance(0.5)) files.set(name, bytes.subarray(0, at))
  else files.set(name, Buffer.from(bytes.map((byte, offset) => (offset === at ? byte ^ 1 : byte))))
  return files
}

export class TotalLoss {
  readonly #day: Day
  readonly #archive: Archive
  readonly #contents: Contents
  readonly #directory: string

  /** Puts these files on the first machine, which has an empty disk. */
  constructor(day: Day, archive: Archive, files: Files) {
    this.#day = day
    this.#archive = archive
    this.#contents = archive.saved.contentsOf(files)
    // In the machine's own backup directory, the restored cluster adds to the files of its source.
    const directory = day.random.pick([savedPath, '/copy'])
    this.#directory = directory
    day.first.loseDisk()
    operateOnce(day, day.first, async ({ disk }) => {
      for (const [name, bytes] of files) await createDurably(disk, directory, name, (file) => file.write(bytes, 0))
    })
  }

  /** Tries the end of the log, some points and some dumps. Returns the requests that must work. */
  explore(): readonly Omit<DirectoryRequest, 'directory'>[] {
    const { receiver } = this.#day
    const points = [this.#tryEnd(), this.#tryPoint(), this.#tryPoint()].filter((each) => each !== null)
    if (receiver.kind !== 'listener' || !receiver.hasPosition) return points.map(({ point }) => ({ point }))
    return points.map(({ point, target }) => ({ point, listenerAt: this.#tryDumps(point, target) ?? undefined }))
  }

  restore(given: Omit<DirectoryRequest, 'directory'>): Restored {
    const day = this.#day
    const request = { ...given, directory: this.#directory }
    day.tell(`restore a directory${given.point ? ' --until' : ''}${given.listenerAt ? ' --listener-at' : ''}`)
    const { path, index } = operate(day, day.first, (place) => restoreDirectory(place, request))
    return { backup: this.#backupAt(path), index, listenerAt: given.listenerAt }
  }

  /** After a refusal, it returns the point that the refusal names. */
  #tryEnd(): { readonly point: Point | null; readonly target: Target } {
    const day = this.#day
    const { backups, logs, reachOf } = this.#contents
    const newest = backups.at(-1) as Backup
    const target = { era: newest.era, index: reachOf(newest) }
    const endMs = timeOf(target.era, target.index)
    const beyond = logs.filter(({ era, last }) =>
      era === target.era ? last > target.index : timeOf(era, last) > endMs,
    )
    // A damaged file does not show its time, so it may be the newest.
    const doubtful = logs.filter(({ era, isIntact }) => !isIntact && era !== target.era)
    const answer = this.#ask({ point: null })
    if (typeof answer !== 'string') {
      if (beyond.some(({ era, isIntact }) => isIntact || era === target.era))
        day.fail('no history is shortened in silence', `It ends at ${answer.index}, before ${beyond[0]?.name}`)
      this.#compare(answer, target)
      return { point: null, target }
    }
    const suspects = [...beyond, ...doubtful]
    if (suspects.length === 0) day.fail('a refusal has a reason', answer)
    if (!logs.some(({ name, era }) => answer.includes(name) && suspects.some((each) => each.era === era)))
      day.fail('a refusal names the file', answer)
    // After an undo, the latest entries can be those of an earlier backup.
    const ends = backups.map((backup) => ({ era: backup.era, index: reachOf(backup) }))
    const latest = ends.reduce((a, b) => (timeOf(b.era, b.index) > timeOf(a.era, a.index) ? b : a), target)
    const named = logs.every(({ isIntact }) => isIntact) ? latest : target
    if (!answer.includes(`entry ${named.index} `))
      day.fail('a refusal names the last point', `${named.index}: ${answer}`)
    day.tell('the end of the log is refused')
    const point = { index: named.index }
    this.#compare(this.#ask({ point }), named)
    return { point, target: named }
  }

  /** An entry or a time near one of the backups. Null if the files do not reach it. */
  #tryPoint(): { readonly point: Point; readonly target: Target } | null {
    const { random } = this.#day
    const { backups, logs, reachOf } = this.#contents
    const near = random.pick(backups)
    const drawn = near.index - 2 + random.below(reachOf(near) - near.index + 5)
    const index = Math.min(Math.max(drawn, near.era.beginning + 1), near.era.lastIndex)
    const unixMs = timeOf(near.era, index)
    const point = random.chance(0.5) ? { index } : { unixMs }
    const targets = backups.flatMap((backup): Target[] => {
      const [{ era }, end] = [backup, reachOf(backup)]
      if ('index' in point) return backup.index <= index && index <= end ? [{ era, index }] : []
      if (timeOf(era, backup.index) > unixMs || timeOf(era, end) < unixMs) return []
      return [
        { era, index: era.entries.findLast((each) => each.index <= end && each.timestampMs <= unixMs)?.index ?? 0 },
      ]
    })
    const answer = this.#ask({ point })
    if (typeof answer === 'string') {
      const namesDamage = logs.some(({ name, isIntact }) => !isIntact && answer.includes(name))
      // A time can belong to two histories, of which the damaged one is newer.
      if (targets.length > 0 && !('unixMs' in point && namesDamage))
        this.#day.fail('a refusal has a reason', `${JSON.stringify(point)}: ${answer}`)
      return null
    }
    // After an undo, two histories have the same time. The one that went on has the newest backups.
    const target = targets.find((each) => each.index === answer.index) ?? targets[0]
    if (target === undefined) return this.#day.fail('no restore crosses a gap', `It reaches ${answer.index}`)
    this.#compare(answer, target)
    return { point, target }
  }

  /** Tries dumps of this history and of all others. Returns the position of one that fits, or null. */
  #tryDumps(point: Point | null, target: Target): number | null {
    const day = this.#day
    const { backups, logs, reachOf } = this.#contents
    const { era, index } = target
    const span = backups.filter((each) => each.index <= index && reachOf(each) >= index)
    const oldest = Math.min(...span.map((each) => era.positionAt(each.index)))
    const fitting = era.rows.map((row) => row.index).filter((at) => at >= oldest && at <= index)
    const all = [...new Set([...day.backups.map((each) => each.era), day.era])].flatMap(({ rows }) => rows)
    const unfit = [0, ...all.map((row) => row.index)].filter((at) => !fitting.includes(at) && at !== oldest)
    unfit.sort((a, b) => a - b)
    const edges = [unfit.findLast((at) => at < oldest), unfit.find((at) => at > oldest), unfit.find((at) => at > index)]
    const namesDamage = (answer: string) => logs.some(({ name, isIntact }) => !isIntact && answer.includes(name))
    for (const listenerAt of new Set(edges.filter((at) => at !== undefined))) {
      const answer = this.#ask({ point, listenerAt })
      if (typeof answer !== 'string') day.fail('an unfit dump is refused', `${listenerAt}, for ${oldest} to ${index}`)
      else if (!answer.includes(`${listenerAt}`) && !namesDamage(answer)) day.fail('a refusal has a reason', answer)
    }
    let chosen: number | null = null
    for (const listenerAt of new Set([oldest, day.random.pick([oldest, ...fitting])])) {
      const answer = this.#ask({ point, listenerAt })
      if (typeof answer === 'string' && namesDamage(answer)) continue
      const { oldestPosition, from } = this.#compare(answer, target)
      if (era.positionAt(from) > listenerAt) day.fail('the commands after a dump are kept', `${listenerAt}, ${from}`)
      if (oldestPosition !== oldest && logs.every(({ isIntact }) => isIntact))
        day.fail('a restore names the oldest dump that fits', `${oldestPosition}, not ${oldest}`)
      chosen = listenerAt
    }
    return chosen
  }

  /** The plan, or the message of its refusal. */
  #ask(given: Omit<DirectoryRequest, 'directory'>) {
    try {
      return operateOnce(this.#day, this.#day.first, ({ disk }) =>
        tryDirectory(disk, { ...given, directory: this.#directory }),
      )
    } catch (error) {
      if (error instanceof FatalError) return error.message
      throw error
    }
  }

  /** The plan must end at the target, and keep every command between its backup and that entry once. */
  #compare(answer: string | Awaited<ReturnType<typeof tryDirectory>>, { era, index }: Target) {
    const day = this.#day
    if (typeof answer === 'string') return day.fail('a refusal has a reason', `Entry ${index}: ${answer}`)
    if (answer.index !== index) day.fail('a restore reaches its point', `${answer.index}, not ${index}`)
    const from = this.#backupAt(answer.path).index
    const isRow = (at: number) => !era.commands.some((each) => each.index === at && each.json === poison)
    const wanted = era.rows.map((row) => row.index).filter((at) => at > from && at <= index)
    if (`${answer.kept.filter(isRow)}` !== `${wanted}`)
      day.fail('every saved command is kept once', `${answer.kept}, not ${wanted}`)
    return { ...answer, from }
  }

  #backupAt(path: string): Backup {
    return this.#archive.saved.backups.get(path.slice(this.#directory.length + 1)) as Backup
  }
}
