// Sidecars, applications and workers are killed, paused, and restarted in an orderly way.

import { reportedWithinMs } from '../checkers/symptoms.ts'
import { persistent, queues, usualTimeoutMs } from '../programs/settings.ts'
import { type Fault, names, outlast, some } from './fault.ts'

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

export const noWorkers: Fault = {
  name: 'no-workers',
  group: 'processes',
  needs: [],
  isLasting: true,
  async run({ cluster, drawn, number, tell }) {
    tell('all workers are down for over a minute, while a job is due')
    await Promise.all(drawn.map(({ worker }) => worker.stop()))
    const [id, timeoutMs] = [`unattended-${number}`, usualTimeoutMs]
    cluster.history.called({ id, node: drawn[0].id, kind: 'job', input: { group: null }, timeoutMs })
    await cluster.ask('a job to be added', ({ client }) =>
      client.queue(queues.jobs).add(id, { id, timeoutMs, ...persistent }),
    )
    cluster.history.returned(id, 'ok', null, null)
    await outlast(reportedWithinMs.job)
    for (const { worker } of drawn) worker.start()
  },
}
