// The schedules on this node. The leader runs them, and every node watches whether they run as expected.

import type { Entry } from '../../../raft/entry.ts'
import type { Core } from '../../shared/core.ts'
import type { Service } from '../../shared/service.ts'
import type { Routing } from '../../writes/routing.ts'
import { DueTimes } from './due-times.ts'
import { ScheduleWatch } from './schedule-watch.ts'
import { Scheduler } from './scheduler.ts'

type Uses = Pick<Core, 'brokenParts' | 'raft' | 'store' | 'unixMs'>

/** Combines the scheduler, which runs schedules on the leader, with the check that reports their problems. */
export class ScheduleService implements Service {
  readonly scheduler: Scheduler
  readonly watch: ScheduleWatch
  readonly #core: Uses

  constructor(core: Uses, routing: Routing) {
    const dueTimes = new DueTimes()
    this.#core = core
    this.scheduler = new Scheduler(core, routing, dueTimes)
    this.watch = new ScheduleWatch(dueTimes)
  }

  /** Records for the status which schedules skipped due times in these entries. */
  afterApply(entries: readonly Entry[]): void {
    const { brokenParts, store } = this.#core
    brokenParts.run('status.schedules', () => this.watch.applied(entries, store.schedules), 'applied')
  }
}
