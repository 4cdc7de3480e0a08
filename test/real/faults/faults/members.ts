// Members join, leave, move, stay away and are replaced, and the cluster is upgraded. It decides which members vote.

import { setTimeout as pause } from 'node:timers/promises'
import { between, treatments } from '../site/network.ts'
import { type Fault, names, type Scene } from './fault.ts'

/** After this time without contact, the cluster takes the vote from a member. */
const absenceMs = 60_000

async function join({ cluster, random, program, tell }: Scene): Promise<void> {
  const spare = random.pick(cluster.spares)
  tell(`${spare.id} joins`)
  spare.program = program
  await cluster.add(spare)
}

async function leave({ cluster, drawn: [machine], tell, last }: Scene): Promise<void> {
  tell(`${machine.id} is removed`)
  await cluster.remove(machine)
  await last(0.3)
  await machine.kill()
  await machine.loseData()
}

const common = { group: 'members', needs: [] } as const

export const memberFaults: readonly Fault[] = [
  {
    ...common,
    name: 'join',
    async run(scene) {
      if (scene.cluster.spares.length === 0) await leave(scene)
      await join(scene)
    },
  },
  {
    ...common,
    name: 'leave',
    async run(scene) {
      if (scene.cluster.members.length <= 3) await join(scene)
      await leave(scene)
    },
  },
  {
    ...common,
    name: 'move',
    async run({ cluster, drawn: [machine], tell, last }) {
      tell(`${machine.id} gets a new address`)
      await machine.sidecar.stop()
      machine.move()
      await last(0.3)
      machine.sidecar.start()
      await cluster.untilReady(machine)
    },
  },
  {
    name: 'long-absence',
    group: 'members',
    needs: ['nftables'],
    async run(scene) {
      const { cluster, drawn, tell, last } = scene
      // A fourth node can take the place of the absent one.
      if (cluster.members.length <= 3) await join(scene)
      const absent = drawn.slice(0, cluster.members.length > 4 && scene.random.chance(0.5) ? 2 : 1)
      tell(`${names(absent)} cut off for over a minute`)
      const heal = cluster.network.treat(between(absent, cluster.machines), treatments.drop)
      await pause(absenceMs)
      await last()
      heal()
      await Promise.all(absent.map((machine) => cluster.untilReady(machine)))
    },
  },
  {
    ...common,
    name: 'replace',
    async run({ cluster, drawn: [machine], random, tell }) {
      const isAsked = random.chance(0.8)
      tell(`${machine.id} loses its disk, and is replaced ${isAsked ? 'by a request' : 'automatically'}`)
      await cluster.replace(machine, isAsked)
    },
  },
]

/** Can only be the first fault of a run, whose cluster then begins with the previous release. */
export const upgrade: Fault = {
  name: 'upgrade',
  group: 'members',
  needs: ['previous release'],
  // The applications have this checkout's library, and only its hooks must work with a node of the previous release.
  receivers: ['hooks'],
  async run({ cluster, drawn, program, tell, last }) {
    for (const machine of drawn) {
      await last(0.3)
      tell(`${machine.id} is upgraded from the previous release`)
      await machine.sidecar.stop('SIGTERM')
      machine.program = program
      machine.sidecar.start()
      await cluster.untilReady(machine)
    }
  },
}
