// A service whose machines each have a listener with a database of its own. The database has one row for each command,
// so a command that is lost, doubled or out of order shows.

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../../../../scripts/harness/until.ts'
import type { Machine } from '../machines/machine.ts'
import type { World } from '../world.ts'

const database = '/var/lib/orders/prices.json'

/** It saves its position with its rows, and fails at a command without a price. */
const listener = `#!/opt/node
const { existsSync, readFileSync, renameSync, writeFileSync } = require('node:fs')
const { json } = require('node:stream/consumers')
const file = process.env.STATE_DIRECTORY + '/prices.json'
require('node:http').createServer(async (request, response) => {
  if (request.url === '/healthz') return response.end()
  try {
    const { after, commands } = await json(request)
    const { rows, ...saved } = existsSync(file) ? JSON.parse(readFileSync(file)) : { rows: [], position: 0 }
    if (after !== saved.position) return response.writeHead(409).end(JSON.stringify(saved))
    for (const { command } of commands) rows.push(command.item + ' ' + command.price.toFixed(2))
    const { index, timestamp } = commands.at(-1)
    writeFileSync(file + '.new', JSON.stringify({ rows, position: index, positionTimestamp: timestamp }))
    renameSync(file + '.new', file)
    response.writeHead(204, { 'raft-probe': 'true' }).end()
  } catch (error) {
    response.writeHead(500).end(error.message)
  }
}).listen(8080, '127.0.0.1')
`

export interface Dump {
  readonly rows: readonly string[]
  readonly position: number
  readonly positionTimestamp: string | null
}

export class Prices {
  /** What every database must hold. */
  rows: readonly string[] = []
  readonly #world: World

  constructor(world: World) {
    this.#world = world
  }

  async install(): Promise<void> {
    await this.#world.boot()
    this.#world.edit('Connect a listener')
    await this.#world.follow('Install')
    await this.startListeners()
    await this.set('tea', 3)
    await this.checkWell()
  }

  /** Deploys the listener on new machines, with an empty database. */
  async startListeners(): Promise<void> {
    for (const machine of this.#world.members) await machine.write('/usr/local/bin/orders', listener)
    await this.#world.startApplications()
    await until('the directories of the databases', () => this.#world.each('ls /var/lib/orders/').catch(() => null))
  }

  /** Returns the index of the command. */
  async propose(command: object): Promise<number> {
    const propose = `raft-sidecar propose '${JSON.stringify(command)}' --wait committed --timeout 60s --json`
    return JSON.parse(await this.#world.machines[0].sh(propose)).index
  }

  set(item: string, price: number, more: object = {}): Promise<number> {
    this.rows = [...this.rows, `${item} ${price.toFixed(2)}`]
    return this.propose({ item, price, ...more })
  }

  /** Waits until every node has delivered all commands, and reports no problem. */
  async checkWell(): Promise<void> {
    await this.#world.each('raft-sidecar status --wait 3m --delivered')
    await this.checkRows()
    await Promise.all(this.#world.members.map((machine) => untilReported(machine, /(All is well)/)))
  }

  async checkRows(): Promise<void> {
    for (const machine of this.#world.members) assert.deepEqual((await dumpOf(machine)).rows, this.rows, machine.name)
  }
}

export async function dumpOf(machine: Machine): Promise<Dump> {
  return JSON.parse(await machine.sh(`cat ${database}`))
}

/** Replaces the database between the two commands that stop and start the listener. */
export async function load(machine: Machine, dump: Dump, commandWith: (word: string) => string): Promise<void> {
  await machine.write('/root/dump.json', JSON.stringify(dump))
  await machine.sh(
    `${commandWith('systemctl stop')} && cp /root/dump.json ${database} && ${commandWith('systemctl start')}`,
  )
}

/** Returns the first group of the pattern, once `why` prints it on that machine. */
export async function untilReported(machine: Machine, pattern: RegExp): Promise<string> {
  let printed = ''
  for (let count = 0; count < 100; count++) {
    printed = await machine.sh('raft-sidecar why || true')
    const found = pattern.exec(printed.replace(/\s+/g, ' '))?.[1]
    if (found !== undefined) return found
    await sleep(1000)
  }
  return assert.fail(`${machine.name} does not report ${pattern}:\n${printed}`)
}
