// Short workflows on sidecars, deployed like those on Restate: with an instance beside each node.

import { project } from '../build/compile.ts'
import { Callers } from './callers.ts'
import { Cluster } from './cluster.ts'
import type { Contender } from './deployment.ts'
import { Program } from './program.ts'
import type { Caller } from './programs/caller.ts'
import type { System } from './systems.ts'

export function workflowsOn(system: System, slots: number): Contender<Callers> {
  const { name, checkout = project } = system
  return {
    name,
    async start(own) {
      const cluster = own(await Cluster.start(system))
      await cluster.leader()
      const instances: Program<Caller>[] = []
      for (const { apiPort } of cluster.nodes)
        instances.push(own(await Program.start<Caller>('five-steps', [checkout, apiPort, slots], system)))
      return new Callers(name, instances, cluster)
    },
  }
}
