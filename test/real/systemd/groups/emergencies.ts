// The steps of docs/operate/troubleshooting.md for a poison command and a full disk. Each machine has a listener with a
// database of its own.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import { commandIn } from '../manual.ts'
import type { World } from '../world.ts'
import { dumpOf, load, Prices, untilReported } from './prices.ts'

const filler = '/var/lib/private/reports'
const fullDisk = 'A disk is full'

export async function checkEmergencies(world: World): Promise<void> {
  const [n1] = world.machines
  const prices = await installWithSmallDisk(world)
  await world.step('A poison command', async () => {
    const heading = 'A poison command stops every listener'
    await prices.propose({ item: 'jam' })
    await prices.set('milk', 1)
    const index = await untilReported(n1, /Delivery stops at command (\d+)/)
    const follow = (words: string) => n1.sh(commandIn(heading, words).replace('INDEX', index))
    assert.match(await follow('deliveries'), /jam.*toFixed|toFixed.*jam/s)
    await follow('skip')
    await prices.checkWell()
  })
  await world.step('A full disk', async () => {
    await missOnFullDisk(world, prices)
    await prices.set('corn', 7)
    await copyDatabase(world, prices)
  })
}

/** It needs a new cluster, because a node that has already allocated its next segment writes on despite a full disk. */
export async function checkQuietFullDisk(world: World): Promise<void> {
  const prices = await installWithSmallDisk(world)
  await world.step('A full disk, and no further command', async () => {
    await missOnFullDisk(world, prices)
    await copyDatabase(world, prices)
  })
}

async function installWithSmallDisk(world: World): Promise<Prices> {
  const prices = new Prices(world)
  await world.step('Install', async () => {
    await world.boot()
    await world.machines[1].sh(
      'mkdir -p /var/lib/private && mount -t tmpfs -o size=600m,mode=700 disk /var/lib/private',
    )
    await prices.install()
  })
  return prices
}

/** Fills the disk of n2 until its node has deleted a command, and then lets it find that gap. */
async function missOnFullDisk({ machines: [, n2] }: World, prices: Prices): Promise<void> {
  // A running listener might win the room that the node frees, and then miss nothing.
  await n2.sh(`systemctl stop application@orders; cat /dev/zero >${filler} || true`)
  for (let count = 0; count < 5; count++) await prices.set('tea', 3, { note: 'x'.repeat(50_000) })
  const index = await prices.set('rice', 2)
  await untilReported(n2, /(disk\b.*\bfull)/)
  assert.match(await n2.sh(commandIn(fullDisk, 'df')), /^disk .* \/var\/lib\/private$/m)
  await until('n2 to delete the commands', async () => {
    return JSON.parse(await n2.sh('raft-sidecar status --json || true')).firstIndex > index
  })
  await n2.sh(`rm ${filler}`)
  // Until the node has noticed the room, it would delete the next command too.
  await until('n2 to notice the room', async () => !/#disk-/.test(await n2.sh('raft-sidecar why || true')))
  await n2.sh('systemctl start application@orders')
  await untilReported(n2, /(log (?:no longer has the|may no longer have all) commands after that)/)
}

async function copyDatabase({ machines: [n1, n2] }: World, prices: Prices): Promise<void> {
  await n1.sh('raft-sidecar status --wait 3m --delivered')
  await load(n2, await dumpOf(n1), (words) => commandIn(fullDisk, words))
  await prices.checkWell()
}
