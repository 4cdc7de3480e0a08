// An operator pauses and resumes the schedules of the producer. The model checks that no due time runs in a pause.

import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import { type Stage, storeCommand } from './stage.ts'

export async function pauseSchedules(stage: Stage): Promise<void> {
  const random = stage.world.random('schedule pauses')
  while (!stage.isHealed) {
    const name = random.pick(['tidy', 'bill'])
    const command = random.pick<TableCommand>([
      { op: 'pause-schedule', name },
      { op: 'resume', schedule: name },
      { op: 'resume', schedule: random.pick([name, null]) },
    ])
    void stage.propose(random.pick(stage.members), [storeCommand(command)])
    await stage.sleep(random.exponential(700))
  }
}
