// The previous release restores a cluster, and this release repeats those commands, before and after the upgrade.
// The previous release has not paused the queues. A repeat must neither pause them nor go back again.

import assert from 'node:assert/strict'
import { previousRelease } from '../../../../scripts/release/list.ts'
import { deb, debOf, npmPackageOf } from '../machines/releases.ts'
import { commandsOf } from '../manual.ts'
import type { World } from '../world.ts'
import { checkBackupsAreCopied, checkNothingIsPaused, enqueue, restoreTo } from './going-back.ts'
import { checkRestored, clusterIdOf, firstIndex, momentAfterBackup } from './history.ts'

export async function repeatEarlierRestores(world: World): Promise<void> {
  await world.giveOperator(await debOf(previousRelease), deb)
  await world.giveOperator(await npmPackageOf(previousRelease), 'earlier.tgz')
  await world.paste('tar -xf earlier.tgz')
  const earlier = (commands: string) =>
    world.paste(`raft-sidecar() { /opt/tools/node package/dist/main.js "$@"; }\n${commands}`)
  const repeat = (title: string, commands: string) =>
    world.smoothStep(title, async () => {
      const cluster = await clusterIdOf(world)
      await world.unchanged(async () => assert.match(await world.paste(commands), /NOT gone back/))
      assert.equal(await clusterIdOf(world), cluster)
      await checkNothingIsPaused(world)
    })

  await world.addBackupHost()
  await world.install()
  await enqueue(world)
  const moment = await momentAfterBackup(world)
  await world.step('The previous release restores to a time', async () => {
    const first = firstIndex()
    await earlier(restoreTo(moment))
    await checkRestored(world, moment, first)
  })
  await repeat('This release repeats that', restoreTo(moment))

  const fromCopies = commandsOf('Begin again on new machines', 1)
  await world.step('The previous release begins again on new machines', async () => {
    const inBackup = new Set(world.clients.acknowledged.keys())
    await checkBackupsAreCopied(world)
    await world.replace(...world.members)
    const first = firstIndex()
    await earlier(fromCopies)
    await world.startApplications()
    world.clients.forget((key, index) => index < first && !inBackup.has(key))
    await world.settled()
    await checkBackupsAreCopied(world)
  })
  await repeat("This release repeats that, with the new cluster's copies", fromCopies)
  await world.smoothStep('Upgrade', async () => {
    await world.giveOperator(world.pathOf(deb))
    await world.follow('Upgrade')
    await checkBackupsAreCopied(world)
  })
  await repeat('This release repeats it again, after the upgrade', fromCopies)
}
