// A web server in front of a machine with many rows: `POST /N` changes row N. Its arguments are the checkout, and the
// ports of its sidecar, its hooks and its web server.

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { defineMachine } from '../../../src/js/machine/machine.ts'
import { requireFrom, serve } from './serve.ts'

const [checkout = '', apiPort, hooksPort, webPort] = process.argv.slice(2)
const rowsPerCommand = 1000

/** A row has about 250 bytes as JSON. */
function rowOf(number: number) {
  const note = String(number).padEnd(130, 'x')
  return { user: `user-${number}`, plan: 'standard', count: 0, isActive: true, createdMs: 1.8e12 + number, note }
}

const machine = requireFrom<{ defineMachine: typeof defineMachine }>(checkout, 'raft-sidecar/machine').defineMachine({
  atomic: true,
  state: () => ({ rows: new Map<string, ReturnType<typeof rowOf>>() }),
  commands: {
    fill(state, { from }: { from: number }) {
      for (let number = from; number < from + rowsPerCommand; number++) state.rows.set(`k${number}`, rowOf(number))
    },
    add(state, { key }: { key: string }) {
      const row = state.rows.get(key)
      if (row === undefined) throw new Error(`There is no row ${key}`)
      return ++row.count
    },
  },
})
const instance = await machine.start({ port: Number(hooksPort), url: `http://127.0.0.1:${apiPort}` })

const functions = {
  async listen(_: null) {
    const server = createServer((request, response) => {
      instance.add({ key: `k${request.url?.slice(1)}` }).then(
        () => response.end(),
        (error) => response.writeHead(500).end(String(error)),
      )
    })
    await once(server.listen(Number(webPort), '127.0.0.1'), 'listening')
  },

  async fill(rows: number) {
    for (let from = 0; from < rows; from += rowsPerCommand) await instance.fill({ from })
  },
}
export type WebMachine = typeof functions

await serve(functions)
