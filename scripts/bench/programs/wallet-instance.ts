// One instance of the wallets, which also makes calls. Its arguments are the checkout and the port of its sidecar.

import type { defineMachine } from '../../../src/js/machine/machine.ts'
import { repeatCalls } from '../load.ts'
import { builtClient, requireFrom, serve } from './serve.ts'
import { definitionOf, openings, randomTransfer, type Wallets } from './wallet-rules.ts'

const [checkout = '', port] = process.argv.slice(2)
const library = requireFrom<{ defineMachine: typeof defineMachine }>(checkout, 'raft-sidecar/machine')
const raft = builtClient(checkout, Number(port))
let transfer: () => Promise<unknown>
let fill: () => Promise<void>

const functions = {
  async start({ rows, isAtomic, hooksPort }: Wallets & { readonly hooksPort: number }) {
    const machine = library.defineMachine(definitionOf(isAtomic))
    const instance = await machine.start({ port: hooksPort, url: `http://127.0.0.1:${port}` })
    transfer = () => instance.transfer(randomTransfer(rows))
    fill = async () => {
      for (const range of openings(rows)) await instance.open(range)
    }
  },

  fill: (_: null) => fill(),

  run: ({ callers, forMs }: { callers: number; forMs: number }) => repeatCalls(callers, forMs, transfer),

  /** Makes one call after another while its sidecar takes a new snapshot. */
  async snapshot(_: null) {
    await transfer()
    const beganMs = performance.now()
    let [waitMs, snapshotMs] = [0, 0]
    const taking = raft.snapshot().finally(() => {
      snapshotMs = performance.now() - beganMs
    })
    while (snapshotMs === 0) {
      const calledMs = performance.now()
      await transfer()
      waitMs = Math.max(waitMs, performance.now() - calledMs)
    }
    await taking
    return { 'wait ms': waitMs, 'snapshot ms': snapshotMs }
  },
}
export type WalletInstance = typeof functions

await serve(functions)
