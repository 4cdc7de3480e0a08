// The steps of docs/operate/troubleshooting.md for a poison command, a full disk and a wrong write. Each machine has a
// listener with a database of its own.

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from '../machines/machine.ts'
import { commandIn } from '../manual.ts'
import type { World } from '../world.ts'

const database = '/var/lib/orders/prices.json'
const dump = '/var/backups/prices.json'
const filler = '/var/lib/private/reports'
const fullDisk = 'A disk is full'

/** It saves its position with its prices, and fails at a command without a price. */
const listener = `#!/opt/node
const { existsSync, readFileSync, renameSync, writeFileSync } = require('node:fs')
const { json } = require('node:stream/consumers')
const file = process.env.STATE_DIRECTORY + '/prices.json'
require('node:http').createServer(async (request, response) => {
  if (request.url === '/healthz') return response.end()
  try {
    const { after, commands } = await json(request)
    const { prices, ...saved } = existsSync(file) ? JSON.parse(readFileSync(file)) : { prices: {}, position: 0 }
    if (after !== saved.position) return response.writeHead(409).end(JSON.stringify(saved))
    for (const { command } of commands) prices[command.item] = command.price.toFixed(2)
    const { index, timestamp } = commands.at(-1)
    writeFileSync(file + '.new', JSON.stringify({ prices, position: index, positionTimestamp: timestamp }))
    renameSync(file + '.new', file)
    response.writeHead(204).end()
  } catch (error) {
    response.writeHead(500).end(error.message)
  }
}).listen(8080, '127.0.0.1')
`

export async function checkEmergencies(world: World): Promise<void> {
  const [n1, n2] = world.machines
  const prices: Record<string, string> = {}
  const propose = (command: object) => n1.sh(`raft-sidecar propose '${JSON.stringify(command)}' --wait committed`)
  const setPrice = (item: string, price: number) => {
    prices[item] = price.toFixed(2)
    return propose({ item, price })
  }
  /** Fills the disk of n2 until its node has deleted this item's command, and then lets it find that gap. */
  async function missOnFullDisk(item: string): Promise<void> {
    // A running listener might win the room that the node frees, and then miss nothing.
    await n2.sh(`systemctl stop application@orders; cat /dev/zero >${filler} || true`)
    for (let count = 0; count < 5; count++) await propose({ item: 'tea', price: 3, note: 'x'.repeat(50_000) })
    const index = Number(/index (\d+)/.exec(await setPrice(item, 2))?.[1])
    await untilReported(n2, /(disk\b.*\bfull)/)
    assert.match(await n2.sh(commandIn(fullDisk, 'df')), /^disk .* \/var\/lib\/private$/m)
    await until('n2 to delete the commands', async () => {
      return JSON.parse(await n2.sh('raft-sidecar status --json || true')).firstIndex > index
    })
    await n2.sh(`rm ${filler}`)
    // Until the node has noticed the room, it would delete the next command too.
    await until('n2 to notice the room', async () => !/#disk-/.test(await n2.sh('raft-sidecar why || true')))
    await n2.sh('systemctl start application@orders')
    await untilReported(n2, /(has missed commands)/)
  }
  async function copyDatabase(): Promise<void> {
    await n1.sh('raft-sidecar status --wait 3m --delivered')
    await n2.write('/root/copy.json', await n1.sh(`cat ${database}`))
    await n2.sh(`${commandIn(fullDisk, 'stop')} && cp /root/copy.json ${database} && ${commandIn(fullDisk, 'start')}`)
  }
  await world.step('Install', async () => {
    await world.boot()
    await n2.sh('mkdir -p /var/lib/private && mount -t tmpfs -o size=600m,mode=700 disk /var/lib/private')
    for (const machine of world.members) await machine.write('/usr/local/bin/orders', listener)
    world.edit('Connect a listener')
    await world.follow('Install')
    await world.startApplications()
    await setPrice('tea', 3)
    await checkWell(world, prices)
    await world.each(`cp ${database} ${dump} && systemctl start raft-sidecar-backup@orders`)
  })
  await world.step('A poison command', async () => {
    const heading = 'A poison command stops every listener'
    await propose({ item: 'jam' })
    await setPrice('milk', 1)
    const index = await untilReported(n1, /Delivery stops at command (\d+)/)
    const follow = (words: string) => n1.sh(commandIn(heading, words).replace('INDEX', index))
    assert.match(await follow('deliveries'), /jam.*toFixed|toFixed.*jam/s)
    await follow('skip')
    await checkWell(world, prices)
  })
  await world.step('A full disk', async () => {
    await missOnFullDisk('rice')
    await setPrice('corn', 7)
    await untilReported(n2, /(log (?:no longer has the|may no longer have all) commands after that)/)
    await copyDatabase()
    await checkWell(world, prices)
  })
  await world.step('A wrong write', async () => {
    const heading = 'Undo a wrong write'
    await setPrice('salt', 4)
    await propose({ item: 'tea', price: 0, by: 'sale-bot' })
    await propose({ item: 'soap', price: 5 })
    await checkWell(world, { ...prices, tea: '0.00', soap: '5.00' })
    const found = await n1.sh(commandIn(heading, 'log dump').replace('TEXT OF THE WRITE', 'sale-bot'))
    const { position } = JSON.parse(await n1.sh(`cat ${dump}`))
    const restore = commandIn(heading, '--listener-at').replace('POSITION', position)
    await world.paste(restore.replace('INDEX', String(Number.parseInt(found, 10) - 1)))
    await world.each(`${commandIn(heading, 'stop')} && cp ${dump} ${database} && ${commandIn(heading, 'start')}`)
    await world.each(commandIn(heading, '--delivered'))
    await checkWell(world, prices)
    await setPrice('oil', 6)
    await checkWell(world, prices)
  })
  await world.step('A full disk, and no further command', async () => {
    await missOnFullDisk('flour')
    await copyDatabase()
    await checkWell(world, prices)
  })
}

/** Returns the first group of the pattern, once `why` prints it on that machine. */
async function untilReported(machine: Machine, pattern: RegExp): Promise<string> {
  let printed = ''
  for (let count = 0; count < 100; count++) {
    printed = await machine.sh('raft-sidecar why || true')
    const found = pattern.exec(printed.replace(/\s+/g, ' '))?.[1]
    if (found !== undefined) return found
    await sleep(1000)
  }
  return assert.fail(`${machine.name} does not report ${pattern}:\n${printed}`)
}

async function checkDelivered({ members }: World, prices: object): Promise<void> {
  for (const machine of members) {
    await machine.sh('raft-sidecar status --wait 3m --delivered')
    assert.deepEqual(JSON.parse(await machine.sh(`cat ${database}`)).prices, prices)
  }
}

async function checkWell(world: World, prices: object): Promise<void> {
  await checkDelivered(world, prices)
  for (const machine of world.members) await untilReported(machine, /(All is well)/)
}
