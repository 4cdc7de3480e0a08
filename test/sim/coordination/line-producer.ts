// An application that numbers its jobs, and sends jobs to the front or the back of their line.

import type { TransactionChange } from '../../../src/server/store/commands/transaction.ts'
import type { Random } from '../world/random.ts'
import { NumberedClient } from './numbered-client.ts'
import { queueNames, type Stage, storeCommand } from './stage.ts'

/** More jobs would only make the end of a history longer. */
const maxOpenJobs = 10

export async function produceLines(stage: Stage): Promise<void> {
  const random = stage.world.random('line producer')
  const client = new NumberedClient(stage, random)
  while (!stage.isHealed) {
    void client.send([storeCommand({ op: 'transactions', list: [{ changes: changesOf(stage, random) }] })])
    await stage.sleep(random.exponential(700))
  }
}

function changesOf(stage: Stage, random: Random): readonly TransactionChange[] {
  const queue = random.pick(queueNames)
  const { jobs, open, lastNumber } = stage.model.queue(queue)
  const wish = () => random.pick([{}, { toFront: true }, { toBack: true }])
  if (jobs.size > 0 && (open.length >= maxOpenJobs || random.chance(0.3))) {
    const { id, state } = random.pick([...jobs.values()])
    return [{ op: 'update-job', queue, id, ...wish(), ...(state === 'failed' && { retry: true }) }]
  }
  const job = () => ({ op: 'add', queue, json: `"erratic ${stage.unique('l')}"`, ...wish() }) as const
  if (random.chance(0.1)) return [{ op: 'draw-number', queue }]
  if (random.chance(0.1)) {
    const id = String(lastNumber)
    return [
      { op: 'delete-job', queue, id },
      { ...job(), id },
    ]
  }
  if (random.chance(0.15)) return [{ ...job(), id: String(lastNumber + 1) }]
  return Array.from({ length: random.pick([1, 2, 3]) }, () => ({
    ...job(),
    numbered: true,
    ...random.pick([{}, {}, {}, { delayMs: 1500 }]),
  }))
}
