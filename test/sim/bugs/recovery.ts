// The planted bugs of the way back: src/server/recovery/, and the delivery of kept commands. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

const [keeping, recover, replay] = ['keeping', 'recover', 'replay'].map((name) => `server/recovery/${name}.ts`) as [
  string,
  string,
  string,
]
const fromDirectory = 'server/recovery/backups/saved-log.ts'
const hooksReplay = 'server/delivery/loop/replay.ts'
const restoration = 'server/delivery/snapshots/restoration.ts'
const namedPosition = 'server/delivery/listener/named-position.ts'

function onWorstDays(...planted: readonly PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({ ...each, needsWorstDay: true }))
}

function scripted(title: string, ...planted: readonly PlantedBug[]): readonly PlantedBug[] {
  return onWorstDays(...planted).map((each) => ({
    ...each,
    directed: `test/sim/worst-day/slow/scripted.test.ts: ${title}`,
  }))
}

function afterTotalLoss(title: string, planted: PlantedBug): PlantedBug {
  return { ...planted, needsWorstDay: true, directed: `test/sim/worst-day/slow/total-loss.test.ts: ${title}` }
}

export const recoveryBugs: readonly PlantedBug[] = [
  afterTotalLoss(
    'a missing log file is refused',
    bug(
      'a directory ends at a gap in silence',
      fromDirectory,
      'if (point === null) refuseLaterFiles(',
      'if (false) refuseLaterFiles(',
    ),
  ),
  afterTotalLoss(
    'a truncated last log file is refused',
    bug(
      'a directory ends at a damaged file in silence',
      fromDirectory,
      'point ?? { index: end.index }',
      'point ?? { index: chain.end.index }',
    ),
  ),
  afterTotalLoss(
    'listeners continue from a dump that is older',
    bug('a dump does not choose the backup', fromDirectory, 'index <= Math.max(listenerAt, oldest.index)', 'index > 0'),
  ),
  afterTotalLoss(
    'a deposed leader saves the committed entries',
    bug(
      'the saved log has replaced entries',
      'server/storage/log/past-reader.ts',
      ' || entry.term !== termAt(entry.index)',
      '',
    ),
  ),
  {
    ...bug(
      'an earlier erasure drops the first snapshot of a backup',
      'server/node/disk/eraser.ts',
      '? beginning.index : 0',
      '? 0 : 0',
    ),
    directed: 'test/sim/worst-day/slow/scripted.test.ts: an earlier erasure leaves the first snapshot',
  },
  {
    ...bug(
      'a time is looked up by its index alone',
      'server/recovery/log-choice.ts',
      'return timestampMs <= unixMs',
      'return false',
    ),
    directed: 'test/sim/worst-day/slow/scripted.test.ts: a time finds its log',
  },
  {
    ...bug(
      'a directory gives a later cluster for an earlier time',
      fromDirectory,
      'historiesBy(directory, untilMs)',
      'directory.histories',
    ),
    needsWorstDay: true,
    directed: 'test/sim/worst-day/slow/accounts.test.ts: a cluster that was restored needs no index',
  },
  ...onWorstDays(
    // A restore accounts for all that it is given.
    bug(
      'a directory gives the history of a drill',
      fromDirectory,
      'if (late === undefined) return chosen',
      'return chosen',
    ),
    bug(
      'a directory loses its renamed log files',
      'server/recovery/backups/given-files.ts',
      '      files.push(log)\n',
      '',
    ),
    bug(
      'a directory ends before encrypted or moved files in silence',
      fromDirectory,
      'if (stray !== undefined) {',
      'if (false) {',
    ),
    bug('a directory names no unused file', fromDirectory, 'filesBeyond(directory, chain.end)', '[]'),
    bug('a directory names no other history', 'server/recovery/choice.ts', 'others.map((each)', '[].map((each)'),
    bug(
      'a directory is refused for histories that took turns',
      fromDirectory,
      ' && end.timestampMs > Number(chosen.beganMs)',
      '',
    ),
    bug(
      'going back runs again with the same name',
      'server/recovery/named-command.ts',
      'if (name > newest && name !== notedName) return false',
      'return false',
    ),
    // One replay keeps every entry as it was.
    bug('going back by recover drops the unsure end', recover, 'lastIndex: last.index', 'lastIndex: log.commitIndex'),
    bug('going back keeps a later store', replay, 'if (index === lastIndex)', 'if (index >= lastIndex)'),
    {
      ...bug('going back loses hooks without snapshots', keeping, 'empty = log.isWhole ?', 'empty = false ?'),
      directed: 'test/sim/worst-day/slow/scripted.test.ts: hooks without snapshots catch up after a recovery',
    },
    // An index in the unsure end may name another command on another machine.
    bug('going back trusts hooks in the unsure end', restoration, '!isRepair && !isDoubted', '!isRepair'),
    bug('going back trusts a listener in the unsure end', namedPosition, 'isUnsure(position, source) &&', 'false &&'),
    bug('going back takes the whole log for sure', keeping, 'Math.min(log.commitIndex, lastIndex)', 'lastIndex'),
    // An application that is beyond the point.
    bug(
      'going back continues hooks beyond the point',
      restoration,
      'canContinue && at.position === position',
      'canContinue && at.position >= position',
    ),
    bug(
      'going back continues a listener beyond the point',
      'server/delivery/listener/log-start.ts',
      "source.beginning.index ? 'foreign'",
      'source.beginning.index ? { index, position }',
    ),
    // Kept commands.
    bug('going back twice loses commands', keeping, '(await earlier())?.commands ?? []', '[]'),
    bug('going back keeps only the commands after the snapshot', recover, 'from: log.baseIndex', 'from: start.index'),
    bug(
      'going back hides kept commands from a listener',
      'server/delivery/listener/gaps.ts',
      'kept.read(place.now.index + 1,',
      'kept.read(place.now.index + 2,',
    ),
    bug(
      'going back hides kept commands from machines that join',
      'server/node/application/listeners.ts',
      "hasApplicationState ? 'newest' : 'held'",
      "hasApplicationState ? 'newest' : 'newest'",
    ),
    bug(
      'going back hides kept commands from a watch',
      'server/node/reads/committed.ts',
      'kept !== null && after < beginning.index',
      'false',
    ),
    bug(
      'going back drops the saved results',
      keeping,
      'merged(state?.part.results ?? [], results)',
      'merged(state?.part.results ?? [], [])',
    ),
    bug(
      'going back cannot skip a kept command',
      'server/node/writes/skipping.ts',
      'const isKept = kept !== null &&',
      'const isKept = false &&',
    ),
    // An entry at which the store throws.
    bug('going back accepts --without for a sound entry', replay, 'if (sound === undefined) return', 'return'),
    bug(
      'going back drops the key of an entry that is left out',
      replay,
      'sequence, key, record, traceparent',
      'sequence, key: null, record, traceparent',
    ),
  ),
  ...scripted(
    'two restores in a row',
    bug(
      'going back forgets a later skip',
      keeping,
      'skips.has(index) || store.skips.skipOf(index) !== null',
      'copy.skipped.some((skip) => skip.index === index)',
    ),
    bug(
      'going back replays under the newest version',
      hooksReplay,
      ': rules.versionAt',
      ': () => release.versionInForce',
    ),
    bug('going back gives the state a later version', restoration, 'later?.version ?? version', 'version'),
  ),
  ...scripted(
    'a repeated request gets its first result',
    bug('going back forgets results', hooksReplay, 'if (!rules.isSetAside)', 'if (rules.isSetAside)'),
  ),
  ...scripted(
    'listeners on the other machines continue from a backup',
    bug(
      'going back sends listeners a later backup',
      'server/node/application/listeners.ts',
      'Boolean(options.listener) && !beginning.isEmpty',
      'false',
    ),
  ),
  ...scripted(
    'a watch reads one command at a time',
    bug('going back twice ends a watch', 'server/node/reads/committed.ts', 'last > end && last < end + half', 'false'),
  ),
  ...scripted(
    'hooks continue after a recovery, although an earlier restore',
    bug('going back twice doubts all after an old hold', keeping, '(index) => index > log.baseIndex', '() => true'),
  ),
  ...scripted(
    'a listener without a timestamp continues in the unsure end',
    bug(
      'going back refuses its own delivery after a crash',
      'server/delivery/listener/gaps.ts',
      'if (unsureAt === 0) await',
      'if (false) await',
    ),
  ),
  ...scripted(
    'a restore passes over a committed entry beyond its point',
    bug(
      'going back fails at an entry beyond the point',
      replay,
      'if (copy === null) return { index, cause }',
      'return { index, cause }',
    ),
  ),
  ...scripted(
    'an entry that no majority has',
    bug(
      'going back keeps uncommitted entries',
      'server/recovery/node-log.ts',
      'momentAt(log, log.commitIndex)',
      'momentAt(log, log.known.index)',
    ),
  ),
  ...scripted(
    'a listener continues after a restore, although the last command',
    bug(
      'going back forgets the command before a skipped end',
      'server/store/snapshot-rows.ts',
      'head.skippedEnd !== undefined',
      'false',
    ),
  ),
]
