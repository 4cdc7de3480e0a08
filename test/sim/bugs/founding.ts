// The planted bugs of src/server/founding/. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

const [until, replay, restoration] = [
  'server/recovery/until.ts',
  'server/delivery/loop/replay.ts',
  'server/delivery/snapshots/restoration.ts',
]

function goingBack(title: string, ...planted: readonly PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({ ...each, directed: `test/sim/clusters/slow/going-back.test.ts: ${title}` }))
}

export const foundingBugs: readonly PlantedBug[] = [
  ...goingBack(
    'two restores in a row',
    bug('going back keeps a later store', until, 'entry.index === lastIndex', 'entry.index >= lastIndex'),
    bug('going back forgets a later skip', until, 'skippedIndex <= lastIndex', 'entry.index <= lastIndex'),
    bug('going back replays under the newest version', replay, ': rules.versionAt', ': () => release.versionInForce'),
    bug('going back gives the state a later version', restoration, 'later?.version ?? version', 'version'),
    bug(
      'going back twice loses commands',
      'server/delivery/snapshots/application-part.ts',
      'part.later?.commands ?? []',
      '[]',
    ),
  ),
  ...goingBack(
    'a repeated request gets its first result',
    bug('going back forgets results', replay, 'if (!rules.isSetAside)', 'if (rules.isSetAside)'),
  ),
  ...goingBack(
    'an entry that no majority has',
    bug('going back keeps uncommitted entries', 'server/recovery/old-log.ts', 'saved.commitIndex', 'lastIndex'),
  ),
  {
    ...bug(
      'position of another cluster counts',
      'server/founding/judge.ts',
      'after: beginsLater ? beginningAfter(noEntry, agreedUnixMs(clocks)) : noEntry',
      'after: noEntry',
    ),
    directed: 'test/alone/founding/judge.test.ts: the founder lists the directories of all nodes',
  },
]
