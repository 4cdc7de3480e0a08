// The planted bugs that show only after a long time. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

const loop = 'server/node/wiring/loop.ts'

function inTest(file: string, title: string, planted: PlantedBug): PlantedBug {
  return { ...planted, directed: `test/sim/year/${file}.test.ts: ${title}` }
}

export const yearBugs: readonly PlantedBug[] = [
  inTest(
    'soak/year',
    'in a year, nothing keeps growing',
    bug(
      'history of old queues never cleaned',
      'server/node/services/jobs/job-history.ts',
      'this.#byQueue.delete(name)',
      '',
    ),
  ),
  inTest(
    'slow/limits',
    'is announced a tenth ahead',
    bug(
      'limit reached without a warning',
      'server/node/status/problems/store.ts',
      '...limitProblems(status, api),',
      '',
    ),
  ),
  inTest(
    'slow/quiet-time',
    'a power loss of the leader',
    bug('quiet time lost in an election', 'server/raft/leader.ts', 'role.clusterTimeOffsetMs += quietMs', ''),
  ),
  inTest(
    'slow/quiet-time',
    'a crash of one node after the other',
    bug('quiet time lost in a rolling restart', loop, 'this.parts.timeRecorder.see(input)', ''),
  ),
  inTest('slow/quiet-time', 'a stop of the only node', bug('quiet time lost in a stop', loop, ' && isTimeSaved', '')),
]
