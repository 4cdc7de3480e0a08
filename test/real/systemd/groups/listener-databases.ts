// The runbook docs/operate/listener-databases.md, and the drill of docs/operate/backups.md with a dump.

import assert from 'node:assert/strict'
import { commandIn, commandsOf } from '../manual.ts'
import type { World } from '../world.ts'
import { type Dump, dumpOf, load, Prices, untilReported } from './prices.ts'

const withDump = (words: string) => commandIn('Restore with a dump', words)
const backUp = 'systemctl start raft-sidecar-backup@orders'
const highestFit = /fits if its position is (?:between \d+ and )?(\d+)/

/** No command is proposed between a restore and its check, so only the probe can notice a loaded dump. */
export async function checkWrongWrite(world: World): Promise<void> {
  const [n1] = world.machines
  const prices = new Prices(world)
  /** Returns the new dump with which the runbook ends. */
  async function undoWrongWrite(dump: Dump, program: string): Promise<Dump> {
    const good = prices.rows
    await prices.set('tea', 0, { by: program })
    await prices.set('soap', 5)
    await prices.checkWell()
    const found = await n1.sh(commandIn('Undo a wrong write', 'log dump').replace('TEXT OF THE WRITE', program))
    const restore = withDump('--until').replace('INDEX', String(Number.parseInt(found, 10) - 1))
    const printed = await world.paste(restore.replace('POSITION', String(dump.position)))
    assert.match(printed, new RegExp(`The position of your dump, ${dump.position}, fits`))
    assert.doesNotMatch(printed, /(add|With) --listener-at/)
    assert.equal(warningsIn(printed).length, 1, printed)
    await checkAllAreWrong(world, /is newer than the restored log/)
    await assert.rejects(n1.sh('raft-sidecar status --wait 3s --delivered'))
    prices.rows = good
    await loadEverywhere(world, prices, dump)
    return await dumpAgain(world, prices)
  }
  await world.step('Install', () => prices.install())
  let dump = await dumpOf(n1)
  await world.step('Undo a wrong write', async () => {
    await prices.set('milk', 1)
    await world.each(backUp)
    await prices.set('salt', 4)
    dump = await undoWrongWrite(dump, 'sale-bot')
  })
  await world.step('The new dump fits a later restore', async () => {
    await prices.set('oil', 6)
    await undoWrongWrite(dump, 'price-bot')
  })
}

export async function checkOldDump(world: World): Promise<void> {
  const [n1, , , , spare] = world.machines
  const tooOld = (words: string) => commandIn('If a dump is too old', words)
  const prices = await installWithCopies(world)
  const dump = await dumpOf(n1)
  await world.step('Back up after the dump', async () => {
    for (const item of ['milk', 'salt']) {
      await world.each(backUp)
      await prices.set(item, 1)
    }
    await world.each(backUp)
  })
  await world.step('Practise a restore', async () => {
    const { file, members } = world
    const { afterBackup: _, ...others } = file
    const entry = JSON.parse(JSON.stringify(world.entryOf(n1)).replaceAll(n1.address, spare.address))
    world.file = { ...others, machines: { [spare.name]: entry } }
    await world.save('drill.yaml')
    world.file = file
    world.members = [spare]
    await spare.boot()
    const restore = commandsOf('Practise a restore').split('&&')[1]
    await world.paste(
      `${fetchCopies().replace(/copies\/ $/, 'drill-copies/')} && ${restore} --listener-at ${dump.position}`,
    )
    await prices.startListeners()
    await loadEverywhere(world, prices, dump)
    await spare.crash()
    world.members = members
  })
  const restore = commandsOf('Begin again on new machines', 1)
  await world.step('A restore without --listener-at stops every listener', async () => {
    await world.replace(...world.members)
    assert.match(await world.paste(restore), /With --listener-at, a dump fits from position/)
    await prices.startListeners()
    await Promise.all(world.members.map((machine) => load(machine, dump, withDump)))
    await checkAllAreWrong(world, new RegExp(`is at ${dump.position}\\. Its database is too old`))
    for (const item of ['rice', 'corn']) await prices.set(item, 2)
    await world.each(backUp)
  })
  await world.step('Repeat the restore, and propose the saved commands again', async () => {
    await n1.sh(`cd /root && ${tooOld('--no-follow').replace('LAST', await untilReported(n1, highestFit))}`)
    const position = await untilReported(n1, /--listener-at (\d+)/)
    const id = /\b[0-9a-f]{8}\b/.exec(await world.paste(`${tooOld('cluster status')} || true`))?.[0]
    const repeat = `${restore} --listener-at ${position} --again ${id}`
    assert.match(await world.paste(repeat), /LOSES every write of the cluster/)
    const all = prices.rows
    prices.rows = all.slice(0, -2)
    await loadEverywhere(world, prices, dump)
    for (const line of (await n1.sh('cat /root/new-commands.json')).split('\n')) {
      const { command, key } = JSON.parse(line)
      await n1.sh(tooOld('propose').replace('COMMAND', JSON.stringify(command)).replace('KEY', key))
    }
    prices.rows = all
    await dumpAgain(world, prices)
    await world.unchanged(async () => assert.match(await world.paste(repeat), /NOT gone back/))
  })
}

export async function checkNewDump(world: World): Promise<void> {
  const [n1] = world.machines
  const prices = await installWithCopies(world)
  await world.each(backUp)
  await prices.set('milk', 1)
  await prices.checkWell()
  const dump = await dumpOf(n1)
  await world.step('The restore refuses the only copy of a command, and says to keep it', async () => {
    await world.replace(...world.members)
    const restore = withDump('--backup').replace('POSITION', String(dump.position))
    await assert.rejects(world.paste(`${fetchCopies()} && ${restore}`), ({ stderr }) => {
      assert.match(stderr.replace(/\s+/g, ' '), /may be the only copy .* Keep that dump\..*"If no dump fits"/)
      return true
    })
  })
  await world.step('If no dump fits', async () => {
    await world.paste(withDump('--backup').replace(' --listener-at POSITION', ''))
    await prices.startListeners()
    await load(n1, dump, withDump)
    await untilReported(n1, /(is newer than the restored log)/)
    const position = Number(await untilReported(n1, highestFit))
    await prices.set('salt', 4)
    await loadEverywhere(world, prices, { ...dump, position, positionTimestamp: null })
    await dumpAgain(world, prices)
  })
}

async function installWithCopies(world: World): Promise<Prices> {
  const prices = new Prices(world)
  await world.step('Install', async () => {
    await Promise.all([world.addBackupHost(), world.boot()])
    await prices.install()
  })
  return prices
}

function fetchCopies(): string {
  return String(commandsOf('Begin again on new machines', 1).split('&&')[0])
}

/** Steps 4 and 5 of the runbook. */
async function loadEverywhere(world: World, prices: Prices, dump: Dump): Promise<void> {
  await Promise.all(world.members.map((machine) => load(machine, dump, withDump)))
  await world.each(withDump('--delivered'))
  await prices.checkRows()
}

/** Step 6 of the runbook. */
async function dumpAgain(world: World, prices: Prices): Promise<Dump> {
  await world.each(withDump('--delivered'))
  const dump = await dumpOf(world.machines[0])
  await world.each(withDump('raft-sidecar-backup'))
  await prices.checkWell()
  return dump
}

/** `cluster status` warns once for all machines, and no machine advises a copy of another one's database. */
async function checkAllAreWrong(world: World, verdict: RegExp): Promise<void> {
  const withoutCopy = new RegExp(`^(?!.*a copy of).*(${verdict.source})`)
  await Promise.all(world.members.map((machine) => untilReported(machine, withoutCopy)))
  const printed = await world.cluster('status || true')
  assert.equal(warningsIn(printed).length, 1, printed)
  assert.doesNotMatch(printed.replace(/\s+/g, ' '), /a copy of/)
}

function warningsIn(printed: string): readonly string[] {
  return printed.match(/The\s+listener\s+is\s+at/g) ?? []
}
