// The wallets without a node, whose costs would hide those of a command. With the path of a snapshot as its argument,
// it only loads that snapshot, and prints the bytes of its heap. That needs --expose-gc.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { beginOf } from '../../../src/js/machine/log-commands.ts'
import { Replica } from '../../../src/js/machine/replica.ts'
import { rulesOf } from '../../../src/js/machine/rules.ts'
import type { Definition } from '../../../src/js/machine/types.ts'
import { serve } from './serve.ts'
import { definitionOf, openings, randomTransfer, type Wallets } from './wallet-rules.ts'

const [snapshotPath] = process.argv.slice(2)
const callsPerBatch = { transfer: 1000, scan: 10 }
const replica = new Replica(rulesFor(true), { ran: (_, __, thrown) => assert.ifError(thrown?.error), addedJob() {} })
let rows = 0

function rulesFor(isAtomic: boolean) {
  return rulesOf(definitionOf(isAtomic) as Definition<unknown, unknown>)
}

const functions = {
  async fill(wallets: Wallets) {
    rows = wallets.rows
    replica.apply(beginOf(rulesFor(wallets.isAtomic)), 0, 1)
    for (const args of openings(rows)) replica.apply({ call: 'open', args }, 0, 1)
  },

  async run({ call, forMs }: { call: keyof typeof callsPerBatch; forMs: number }) {
    let [calls, spentUs] = [0, 0]
    while (spentUs < forMs * 1000) {
      const batch = Array.from({ length: callsPerBatch[call] }, () => ({ call, args: randomTransfer(rows) }))
      const before = process.cpuUsage()
      for (const command of batch) replica.apply(command, 0, 1)
      const { user, system } = process.cpuUsage(before)
      spentUs += user + system
      calls += batch.length
    }
    return { 'command µs': spentUs / calls }
  },

  save: (path: string) => writeFile(path, replica.write()),
}
export type WalletReplica = typeof functions

if (snapshotPath === undefined) await serve(functions)
else {
  replica.restore(readFileSync(snapshotPath))
  globalThis.gc?.()
  process.stdout.write(String(process.memoryUsage().heapUsed))
}
