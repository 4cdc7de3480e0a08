// Sidecars, applications and workers are killed, paused, and restarted in an orderly way.

import { type Fault, names, some } from './fault.ts'

export const processFaults = (['sidecar', 'application', 'worker'] as const).flatMap((service): Fault[] => {
  const common = { group: 'processes', needs: [] } as const
  const stop = (name: string, signal: 'SIGKILL' | 'SIGTERM'): Fault => ({
    ...common,
    name: `${name}-${service}`,
    async run(scene) {
      const machines = some(scene)
      scene.tell(`${signal} for the ${service} of ${names(machines)}`)
      await Promise.all(machines.map((machine) => machine[service].stop(signal)))
      await scene.last(scene.random.pick([0, 1]))
      for (const machine of machines) machine[service].start()
    },
  })
  const pause: Fault = {
    ...common,
    name: `pause-${service}`,
    async run(scene) {
      const machines = some(scene)
      scene.tell(`SIGSTOP for the ${service} of ${names(machines)}`)
      const resumes = machines.map((machine) => machine[service].pause())
      await scene.last()
      for (const resume of resumes) resume()
    },
  }
  return [stop('kill', 'SIGKILL'), pause, stop('restart', 'SIGTERM')]
})
