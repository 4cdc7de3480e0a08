// A restore, a recovery and an undo are killed after each of their steps, while clients write. The operator repeats the
// command, immediately or after all machines have rebooted. The new cluster must lose no write that it has accepted.

import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../../../../scripts/harness/until.ts'
import type { Group, World } from '../world.ts'
import { restoreTo } from './going-back.ts'
import {
  checkRestored,
  checkUndone,
  clusterIdOf,
  firstIndex,
  leaveFirstBehind,
  momentAfterBackup,
  newestCopyOf,
  restoreByMistake,
} from './history.ts'

interface Attempt {
  readonly command: string
  /** Runs when the command has finished. */
  check(): Promise<void>
}

interface Operation {
  /** Runs once on each machine, before the installation. */
  readonly setUp?: string
  prepare(world: World): Promise<Attempt>
}

const aftermaths = ['repeat', 'boot the source first', 'boot the source last'] as const
type Aftermath = (typeof aftermaths)[number]

/** Time for an election and some writes. No condition can end this wait, because often no write may succeed. */
const chanceMs = 3000

/** An undo needs an application without state. This one restarts empty with its node, so clients can go on writing. */
const forgetfulApplication = `cd /etc/systemd/system && mkdir application@orders.service.d &&
  printf '%s\\n' [Unit] PartOf=raft-sidecar@orders.service [Service] 'ExecStartPre=/bin/rm -f /var/lib/orders/journal' \\
    [Install] WantedBy=raft-sidecar@orders.service >application@orders.service.d/forget.conf`

const operations: Readonly<Record<string, Operation>> = {
  restore: {
    async prepare(world) {
      const moment = await momentAfterBackup(world)
      const first = firstIndex()
      return { command: restoreTo(moment), check: () => checkRestored(world, moment, first) }
    },
  },
  // The majority is down, but has its data. The newest log has every acknowledged write, and that of n1 does not.
  recover: {
    async prepare(world) {
      // With the note of the previous round, the command would count as a repeat, and only start the nodes.
      await world.each('rm -f /var/lib/private/raft-sidecar/orders/made-by')
      await leaveFirstBehind(world)
      await world.machines[1].sh('systemctl stop raft-sidecar@orders')
      await until('writes to stop', async () => !(await world.status()).acceptsWrites)
      return { command: 'raft-sidecar cluster recover', check: () => world.settled() }
    },
  },
  undo: {
    setUp: forgetfulApplication,
    async prepare(world) {
      const original = await clusterIdOf(world)
      const mistake = await restoreByMistake(world, (moment) => world.paste(restoreTo(moment)))
      const command = `raft-sidecar cluster recover --from ${await newestCopyOf(world, original)}`
      return { command, check: () => checkUndone(world, mistake) }
    },
  },
}

export const interruptions: Readonly<Record<string, Group>> = Object.fromEntries(
  Object.entries(operations).flatMap(([name, operation]) =>
    aftermaths.map((then) => [
      `Kill ${name}, and ${then}`,
      (world: World) => killAfterEachStep(world, operation, then),
    ]),
  ),
)

async function killAfterEachStep(world: World, operation: Operation, aftermath: Aftermath): Promise<void> {
  await world.install(operation.setUp)
  let isKilled = true
  for (let step = Number(process.env.FIRST_KILL ?? 1); isKilled;)
    await world.step(`Kill after step ${step}`, async () => {
      const clusterId = await clusterIdOf(world)
      const { command, check } = await operation.prepare(world)
      const lines = await world.operator.interrupt(`${command} --yes`, step)
      console.log(`  ${lines.join(', ') || 'The command has no further step.'}`)
      isKilled = lines.length > 0
      step += lines.length
      assert.ok(isKilled || step > 12, 'the command has held, emptied, started and awaited all nodes')
      if (isKilled) {
        if (aftermath !== 'repeat') await reboot(world, aftermath, clusterId)
        await world.paste(command)
      }
      await check()
    })
  await clusterIdOf(world)
}

/** Clients get a chance to write to the source alone, or to the others alone. Those could be two clusters. */
async function reboot(world: World, order: Aftermath, formerCluster: string): Promise<void> {
  await until('the step to end', async () => (await world.each('pgrep -x sudo || true')).join('') === '')
  const withData = (await world.status()).machines.filter(({ cluster }) => cluster)
  // Until the command has changed a machine, any may stand for the source.
  const id = (withData.find(({ cluster }) => cluster !== formerCluster) ?? withData[0])?.id ?? 'n1'
  const source = world.members.filter(({ name }) => name === id)
  const others = world.members.filter(({ name }) => name !== id)
  await Promise.all(world.members.map((machine) => machine.crash()))
  for (const machines of order === 'boot the source first' ? [source, others] : [others, source]) {
    await world.boot(machines)
    await delay(chanceMs)
  }
}
