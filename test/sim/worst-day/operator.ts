// Runs the commands of the way back on a stopped machine. A crash or a power cut may hit any step, and the operator
// then repeats the command. A command that has ended may be repeated too, because its answer can be lost.

import { messageOf } from '../../../src/server/base/errors.ts'
import { createDurably, readWhole } from '../../../src/server/storage/disk/disk.ts'
import { readSnapshotHead } from '../../../src/server/storage/snapshots/stored-snapshot.ts'
import type { Owner } from '../world/world.ts'
import { type KeepAs, newName, type Place, resetFiles } from './commands.ts'
import type { Day, Host } from './day.ts'

/** Returns the result of the last run. Throws what the command throws. */
export function operate<T>(day: Day, host: Host, command: (place: Place) => Promise<T>): T {
  const { random } = day
  for (;;) {
    const owner = host.reserve() as Owner
    if (random.chance(0.35)) {
      const strike = random.pick([() => host.release(), () => host.losePower()])
      host.disk.beforeNextChanges(1 + random.below(random.pick([8, 30])), () => owner.isAlive && strike())
    }
    const outcome = day.outcome(command(placeOf(day, host, owner)), () => !owner.isAlive)
    host.disk.heal()
    host.release()
    if (outcome?.status === 'rejected') throw outcome.reason
    if (outcome !== null && random.chance(0.2)) host.losePower()
    if (outcome !== null && random.chance(0.9)) return outcome.value
    day.tell(`${host.name} repeats`)
    day.run(1000)
  }
}

/** Restores on the first machine, often with `--keep-as`. That command may be repeated when the cluster runs again. */
export function operateRestore<T>(day: Day, restore: (place: Place) => Promise<T>): T {
  const { first, random } = day
  const isPaused = day.world.random(`pause after ${day.era.beginning}`).chance(0.7)
  const command = (place: Place) => restore({ ...place, isPaused })
  if (random.chance(0.6)) return operate(day, first, command)
  const keepAs: KeepAs = { name: operateOnce(day, first, newName), plan: null }
  const named = (place: Place) => command({ ...place, keepAs })
  return operateRepeatable(day, named)
}

/** Undoes a command on the first machine. The refusal of a repeat tells the operator that the undo has run. */
export function operateUndo(day: Day, undo: (place: Place) => Promise<void>): void {
  operateRepeatable(day, (place) =>
    undo(place).catch((error: unknown) => {
      if (!messageOf(error).includes('has already gone back')) throw error
    }),
  )
}

/** The operator may run this command once more when the new cluster has taken writes. */
function operateRepeatable<T>(day: Day, command: (place: Place) => Promise<T>): T {
  const { first } = day
  const result = operate(day, first, command)
  const files = () => [...first.disk.files.keys()].sort().join()
  day.repeatRestore = () => {
    day.tell('the same restore again')
    first.crash()
    const before = files()
    operateOnce(day, first, command)
    if (files() !== before) day.fail('a repeated restore changes nothing', `${before} has become ${files()}`)
  }
  return result
}

/** Without a fault. */
export function operateOnce<T>(day: Day, host: Host, command: (place: Place) => Promise<T>): T {
  try {
    return day.result(command(placeOf(day, host, host.reserve() as Owner)))
  } finally {
    host.release()
  }
}

function placeOf({ unixMs, operatorAheadMs }: Day, host: Host, owner: Owner): Place {
  const { directory, nodeId: name, address: peerAddress } = host
  const disk = { ...host.disk.of(owner), removeDirectory: async () => {} }
  return {
    disk,
    directory,
    name,
    peerAddress,
    incarnation: host.randomId(),
    unixMs: unixMs + operatorAheadMs,
  }
}

/** Empties the node, so that it joins again. Its application keeps its state. */
export function reset(day: Day, host: Host): void {
  operate(day, host, resetFiles)
  host.use(host.directory, null)
  host.app.mayMissBefore = Number.POSITIVE_INFINITY
}

/** The snapshot with which a new cluster begins is a backup too. Call it before the first start. */
export function copyFirstSnapshot(day: Day): void {
  operateOnce(day, day.first, async ({ disk, directory }) => {
    const file = `${directory}/${(await disk.list(directory)).find((name) => name.endsWith('.snapshot'))}`
    const index = (await readSnapshotHead(disk, file))?.metadata.lastIncluded.index ?? 0
    const bytes = await readWhole(disk, file, null)
    day.backups.push({ era: day.era, index, path: `/backups/first-${index}`, bytes, results: new Set() })
  })
}

/** Copies all backups to this machine. */
export function copyBackups(day: Day, host: Host): void {
  operateOnce(day, host, async ({ disk }) => {
    for (const { path, bytes } of day.backups.filter((backup) => !host.disk.file(backup.path)))
      await createDurably(disk, '/backups', path.replace('/backups/', ''), (file) => file.write(bytes, 0))
  })
}
