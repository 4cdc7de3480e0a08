// An application hangs, fails, or lies about its position.

import type { Random } from '../../sim/world/random.ts'
import type { Behaviour } from '../programs/settings.ts'
import { type Fault, names, some } from './fault.ts'

function misbehaving(name: string, draw: (random: Random) => readonly [Behaviour, string]): Fault {
  return {
    name,
    group: 'applications',
    needs: [],
    async run(scene) {
      const machines = some(scene)
      const [behaviour, what] = draw(scene.random)
      scene.tell(`the application of ${names(machines)} ${what}`)
      for (const { application } of machines) application.send(behaviour)
      await scene.last()
      for (const { application } of machines) application.send({ type: 'honest' } satisfies Behaviour)
    },
  }
}

export const applicationFaults: readonly Fault[] = [
  misbehaving('application-hangs', () => [{ type: 'hangs' }, 'hangs']),
  misbehaving('application-fails', () => [{ type: 'fails' }, 'answers 500']),
  misbehaving('application-loses-answers', () => [{ type: 'fails-after-applying' }, 'applies, and does not answer']),
  misbehaving('application-lies', (random) => {
    const by = random.pick([-1e15, -500, -7, 3, 40, 1e9])
    return [{ type: 'lies', by }, by === -1e15 ? 'reports position 0' : `reports a position that is wrong by ${by}`]
  }),
]
