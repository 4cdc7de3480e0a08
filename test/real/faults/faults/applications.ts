// An application hangs, fails, lies about its position, or shows one of the habits of a handwritten one.

import { setTimeout as pause } from 'node:timers/promises'
import { pollMs } from '../../../../src/server/delivery/shared/obstacle.ts'
import type { Random } from '../../../sim/world/random.ts'
import { reportedWithinMs } from '../checkers/symptoms.ts'
import { type Behaviour, usualTimeoutMs } from '../programs/settings.ts'
import { type Fault, names, outlast, type Scene, some, withState } from './fault.ts'

const common = { group: 'applications', needs: [] } as const
const handwritten = { receivers: ['handwritten'] } as const

type Traits = Pick<Fault, 'receivers' | 'isLasting'>

function misbehaving(name: string, draw: (random: Random) => readonly [Behaviour, string], traits: Traits = {}): Fault {
  return {
    ...common,
    ...traits,
    name,
    async run(scene) {
      const machines = some(scene)
      const [behaviour, what] = draw(scene.random)
      scene.tell(`the application of ${names(machines)} ${what}`)
      for (const machine of machines) machine.behave(behaviour)
      await (traits.isLasting ? outlast(reportedWithinMs.calls) : scene.last())
      for (const machine of machines) machine.behave({ type: 'honest' })
    },
  }
}

/** The application then loses its state, so that it needs the newest snapshot of its node. */
async function cutSnapshots({ drawn: [machine], tell, last }: Scene): Promise<void> {
  tell(`the application of ${machine.id} cuts its snapshots short, and then loses its state`)
  machine.behave({ type: 'cuts-snapshots' })
  await last()
  await machine.client.snapshot({ timeoutMs: 3000 }).catch(() => {})
  await machine.application.stop()
  // Another fault may have broken the disk.
  await machine.loseState().catch(() => {})
  machine.application.start()
}

/**
 * Only the failing calls show this fault, under two conditions. All instances have it, because a node gets lost results
 * from the others. Commands are rare, so that delivery catches up between them and is not blocked.
 */
async function warnBeforeJson({ drawn, tell }: Scene): Promise<void> {
  tell(`all applications print a warning before their results, and only ${drawn[0].id} has visitors`)
  await Promise.all(drawn.map(({ worker }) => worker.stop('SIGTERM')))
  for (const machine of drawn) machine.behave({ type: 'warns', hasVisitors: machine === drawn[0] })
  // The first call fails only after its timeout, and the last ones fail among the successes after the fault.
  await outlast(2 * usualTimeoutMs + reportedWithinMs.calls)
  for (const machine of drawn) machine.behave({ type: 'honest' })
  for (const { worker } of drawn) worker.start()
}

/** A position that is often too high looks like a shared database. Delivery then stops until the node restarts. */
async function lie(scene: Scene): Promise<void> {
  const machines = some(scene)
  const by = scene.random.pick([-1e15, -500, -7, 3, 40, 1e9])
  const what = by === -1e15 ? 'position 0' : `a position that is wrong by ${by}`
  scene.tell(`the application of ${names(machines)} reports ${what}`)
  for (const machine of machines) machine.behave({ type: 'lies', by })
  await scene.last()
  for (const machine of machines) machine.behave({ type: 'honest' })
  if (by < 0) return
  await pause(2 * pollMs)
  for (const { client, sidecar } of machines) {
    const status = await client.status({ timeoutMs: 1000 }).catch(() => null)
    // Another fault may hide the stop behind its own message. A foreign position must heal without a restart.
    const blocked = status?.application?.blocked
    if (blocked === null || blocked?.includes('another cluster')) continue
    await sidecar.stop('SIGTERM')
    sidecar.start()
  }
}

const hangs = [{ type: 'hangs' }, 'hangs'] as const
const fails = [{ type: 'fails' }, 'answers 500'] as const
const notFound = [{ type: 'not-found' }, 'answers 404'] as const

export const applicationFaults: readonly Fault[] = [
  misbehaving('application-hangs', () => hangs),
  misbehaving('application-fails', () => fails),
  misbehaving('application-loses-answers', () => [{ type: 'fails-after-applying' }, 'applies, and does not answer']),
  { ...common, name: 'application-lies', receivers: withState, run: lie },
  misbehaving('long-outage', (random) => random.pick([hangs, fails, notFound]), { isLasting: true }),
  misbehaving('full-pool', () => [{ type: 'crowded' }, 'has more visitors than workers'], handwritten),
  misbehaving('late-batches', () => [{ type: 'late' }, 'runs batches after their timeout'], handwritten),
  { ...common, ...handwritten, name: 'warning-before-json', isLasting: true, run: warnBeforeJson },
  { ...common, ...handwritten, name: 'cut-snapshots', run: cutSnapshots },
]
