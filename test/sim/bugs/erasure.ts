// The planted bugs of erasing. See planted-bugs.ts.

import { bug, bugs, type PlantedBug } from './bug.ts'

const files = 'server/storage/erasure.ts'
const holders = 'server/node/status/erasure-holders.ts'

function inScene(title: string, ...planted: PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({
    ...each,
    needsErasures: true,
    directed: `test/sim/erasure/long/holders.test.ts: ${title}`,
  }))
}

/** No directed test catches these. The first needs a deleted job, and the second a disk that went back. */
const ofRandomSeeds = [
  bugs('erasure keeps the data of a stopping attempt', [
    ['server/store/jobs/stopping.ts', 'untilMs: isIndex,', 'untilMs: isIndex, json: optional(name),'],
    ['server/store/jobs/attempts.ts', '#keepPlace({ id, group,', '#keepPlace({ id, json, group,'],
    [
      'server/store/jobs/attempts.ts',
      'isLocked: lockMs > 0 || undefined,',
      'isLocked: lockMs > 0 || undefined, json: json.slice(0, 99),',
    ],
  ]),
  bug(
    'erasure overlooks a refused member',
    holders,
    'members.flatMap(',
    'members.filter(({ refusal }) => refusal === null).flatMap(',
  ),
]

export const erasureBugs: readonly PlantedBug[] = [
  ...inScene(
    'a member whose application is behind counts as a holder',
    bug(
      'erasure does not wait for an old application',
      'server/node/disk/eraser.ts',
      'delivery.appliedIndex < index',
      'false',
    ),
  ),
  ...ofRandomSeeds.map((each) => ({ ...each, needsErasures: true })),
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
  ...inScene('a departed member holds', bug('erasure overlooks a departed member', holders, '...absent, ', '')),
  ...inScene(
    'until its removal is committed',
    bug('erasure trusts a removal that is not committed', holders, ', ...pending]', ']'),
  ),
  ...inScene(
    'a member exits at once',
    bug(
      'erasure closes its mark before it reports a failed sync',
      files,
      'await createTemporary(disk, ',
      "await ((path: string, _write: unknown) => disk.open(path, 'create').then((file) => file.sync().finally(() => file.close())))(",
    ),
  ),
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
