// The planted bugs of erasing. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

const files = 'server/storage/erasure.ts'
const holders = 'server/node/status/erasure-holders.ts'

function inScene(title: string, ...planted: PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({ ...each, directed: `test/sim/erasure/holders.test.ts: ${title}` }))
}

export const erasureBugs: readonly PlantedBug[] = [
  ...inScene(
    'a member that was down erases too',
    bug(
      'erasure shares its segment',
      'server/storage/log/log.ts',
      'if (isErasure(entries[from] as Entry))',
      'if (false)',
    ),
    bug(
      'erasure by a snapshot keeps the segment',
      'server/storage/storage.ts',
      'this.#snapshots.isErasureClaimed',
      'false',
    ),
    bug(
      'erasure overlooks a member that is down',
      holders,
      'erasure?.delay === null',
      '!reachable || erasure?.delay === null',
    ),
  ),
  ...inScene('a departed member holds', bug('erasure overlooks a departed member', holders, ', ...absent]', ']')),
  ...inScene('past segments go', bug('erasure keeps past segments', files, 'space.dropPast()', '')),
  ...inScene(
    'an erasure waits for a listener',
    bug(
      'erasure passes a listener',
      'server/node/disk/eraser.ts',
      'this.#neighbours.listeners.needing(index).length > 0',
      'false',
    ),
  ),
  ...inScene('failing calls and deliveries', bug('erasure keeps quoted answers', files, 'await forgetAnswers()', '')),
]
