// Wall clocks of sidecars jump, and run 10 % wrong. Timestamps follow the majority and never go back. So only a
// minority jumps far, or schedules would wait until the true time has caught up.

import type { Machine } from '../site/machine.ts'
import { type Fault, names, type Scene, some } from './fault.ts'

async function setClocks(scene: Scene, machines: readonly Machine[], setting: string, what: string): Promise<void> {
  scene.tell(`the clock of ${names(machines)} ${what}`)
  for (const machine of machines) machine.setClock(setting)
  await scene.last()
  // libfaketime keeps a rate until it reads another one.
  for (const machine of machines) machine.setClock(setting.includes('x') ? '+0 x1' : '+0')
}

function jump(scene: Scene, machines: readonly Machine[], choices: readonly number[]): Promise<void> {
  const seconds = `${scene.random.pick(['+', '-'])}${scene.random.pick(choices)}`
  return setClocks(scene, machines, seconds, `jumps by ${seconds} s`)
}

const common = { group: 'clocks', needs: ['faketime'] } as const

export const clockFaults: readonly Fault[] = [
  { ...common, name: 'clock-jump', run: (scene) => jump(scene, [scene.drawn[0]], [90, 3600, 400 * 86_400]) },
  { ...common, name: 'clock-step', run: (scene) => jump(scene, scene.drawn, [2, 15]) },
  {
    ...common,
    name: 'clock-rate',
    run(scene) {
      // libfaketime counts from the start of the process, so the clock also jumps by a tenth of its age.
      const rate = scene.random.pick([0.9, 1.1])
      const machines = rate < 1 ? some(scene) : [scene.drawn[0]]
      return setClocks(scene, machines, `+0 x${rate}`, `runs at ${rate} times the true rate`)
    },
  },
]
