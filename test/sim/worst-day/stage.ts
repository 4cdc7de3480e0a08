// Sets up a worst day of three machines for a script.

import assert from 'node:assert/strict'
import { inMacrotask } from '../world/drain.ts'
import { Day } from './day.ts'
import { Disasters } from './disasters.ts'
import type { DayPlan } from './plan.ts'
import { settle } from './settle.ts'
import { Traffic } from './traffic.ts'

export interface Stage {
  readonly day: Day
  readonly traffic: Traffic
  readonly disasters: Disasters
}

type Options = Partial<Pick<DayPlan, 'isCompacting' | 'probing'>> & { readonly isUnused?: boolean }

/** Unless `isUnused`, the cluster has one command when the script begins. */
export async function play(
  receiver: DayPlan['receiver'],
  script: (stage: Stage) => void,
  { isCompacting = false, isUnused = false, probing = 'no probes' }: Options = {},
): Promise<void> {
  const day = new Day({ seed: 1, receiver, probing, size: 3, isCompacting, disasters: 0, totalLosses: 0 })
  const traffic = new Traffic(day)
  await inMacrotask(() =>
    day.play(() => {
      if (isUnused) settle(day)
      else traffic.catchUp()
      script({ day, traffic, disasters: new Disasters(day, traffic) })
    }),
  )
  assert.equal(day.world.violation, null)
}
