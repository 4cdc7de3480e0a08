// `cluster restore` and `cluster recover`, while clients write.

import assert from 'node:assert/strict'
import { commandIn, commandsOf } from '../manual.ts'
import { appliedBy, type World } from '../world.ts'
import {
  checkRestored,
  checkUndone,
  clusterIdOf,
  firstIndex,
  type Moment,
  momentAfterBackup,
  momentOf,
  newestCopyOf,
  restoreByMistake,
  withoutApplications,
  withTime,
} from './history.ts'

export function restoreTo(moment: Moment): string {
  return withTime(commandsOf('Restore a backup'), moment)
}

/** Gives the cluster a queue that a restore can pause. */
export async function enqueue({ machines: [n1] }: World): Promise<void> {
  await n1.sh('raft-sidecar enqueue invoices 1')
}

export async function checkNothingIsPaused({ machines: [n1] }: World): Promise<void> {
  assert.match(await n1.sh('raft-sidecar resume 2>&1'), /^Nothing is paused/)
}

/** `printed` is the output of the restore, which must lead the operator to these steps. */
export async function resumeQueues(world: World, printed: string): Promise<void> {
  const follow = (words: string) => world.machines[0].sh(commandIn('Decide what runs again', words))
  assert.match(printed, /1 queue is paused since a restore/)
  assert.match(await follow('resume'), /^queue +invoices +1\b/m)
  await follow('--all')
  await checkNothingIsPaused(world)
}

export async function checkRestores(world: World): Promise<void> {
  await world.install()
  const early = await momentAfterBackup(world)
  await enqueue(world)
  const late = await momentOf(world)
  await world.smoothStep('A refusal and a dry run stop no node', async () => {
    await world.refuses("restore --until '2050-01-01 10:00Z'", /Cannot go back/)
    await world.unchanged(async () => assert.match(await world.paste(`${restoreTo(early)} --dry-run`), /\blos[et]/i))
  })
  for (const [title, moment] of Object.entries({ 'Restore to a time': early, 'Try a later time': late }))
    await world.step(title, async () => {
      const first = firstIndex()
      const printed = await world.paste(restoreTo(moment))
      await checkRestored(world, moment, first)
      if (moment === late) await resumeQueues(world, printed)
      else assert.doesNotMatch(printed, /pause|resum/)
    })
  await world.step('Undo two restores', async () => {
    const original = await clusterIdOf(world)
    const earlier = await momentAfterBackup(world)
    const mistake = await restoreByMistake(world, async (moment) => {
      for (const each of [moment, earlier]) await world.paste(restoreTo(each))
    })
    const from = await newestCopyOf(world, original)
    assert.doesNotMatch(from, /^n1/)
    assert.ok((await world.cluster('status')).includes(`--from ${from}`), 'status prints the command')
    const undo = commandsOf('Undo a restore').replace(/n1\/old-\w+/, from)
    const printed = await withoutApplications(world, () => world.paste(undo))
    await checkUndone(world, mistake)
    await resumeQueues(world, printed)
  })
}

export async function checkLostMajority(world: World): Promise<void> {
  const [n1, n2, n3] = world.machines
  await world.install()
  const survives = await appliedBy(n1)
  await world.step('The machines that are gone must be off, and named', async () => {
    await n3.crash()
    await world.refuses('recover --gone n2,n3', /n2/)
    await n2.crash()
    assert.equal((await world.status()).acceptsWrites, false)
    await world.refuses('recover', /--gone/)
  })
  await world.step('Recover', async () => {
    const first = firstIndex()
    await world.follow('Recover from the loss of a majority')
    world.clients.forget((key, index) => index < first && !survives.has(key))
    await world.clients.write(10)
  })
  await world.step('One machine is new, and one returns with its old data', async () => {
    await Promise.all([world.replace(n2), n3.boot()])
    await world.follow('Replace a machine')
    await world.startApplications()
    await world.settled()
    await clusterIdOf(world)
  })
}

export async function checkLostMachines(world: World): Promise<void> {
  const secrets = async () => [await world.cluster('secret tokens'), await world.cluster('secret APP_SECRET')]
  await world.install()
  const inBackup = new Set(world.clients.acknowledged.keys())
  await world.smoothStep('Back up', async () => {
    await world.addBackupHost()
    await world.follow('Copy to another machine')
    await checkBackupsAreCopied(world)
    await world.follow('Keep a copy of the secrets')
  })
  await world.step('Begin again on new machines', async () => {
    const before = await secrets()
    await world.replace(...world.members)
    const first = firstIndex()
    await world.paste(`${commandsOf('Begin again on new machines', 1)} --secrets secrets`)
    await world.startApplications()
    world.clients.forget((key, index) => index < first && !inBackup.has(key))
    await world.settled()
    assert.deepEqual(await secrets(), before)
    await checkBackupsAreCopied(world)
  })
  await world.smoothStep("Repeat that after the new cluster's copies have arrived", async () => {
    const repeat = () => world.paste(`${commandsOf('Begin again on new machines', 1)} --secrets secrets`)
    await world.unchanged(async () => assert.match(await repeat(), /NOT gone back/))
  })
}

/** Takes backups, and finds a new copy from every machine on the backup host. */
export async function checkBackupsAreCopied(world: World): Promise<void> {
  const host = world.machines[3]
  const begun = new Date().toISOString().replaceAll(':', '-')
  await world.each('systemctl start raft-sidecar-backup@orders')
  for (const { hostName } of world.members) {
    const newest = await host.sh(`basename -a /var/backups/${hostName}-*/orders/*.snapshot | sort | tail -n 1`)
    assert.ok(newest > begun && /^\d\S+\.snapshot$/.test(newest), `the newest copy of ${hostName} is ${newest}`)
  }
}
