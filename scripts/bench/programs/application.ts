// An application that uses the built client and hooks. Its arguments are the checkout and the port of its sidecar.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import type { createHooks } from '../../../src/js/client/hooks.ts'
import { until } from '../../harness/until.ts'
import { repeatCalls } from '../load.ts'
import { builtClient, requireFrom, serve } from './serve.ts'

/** etcd-client.go takes the same. */
export interface Calls {
  readonly call: 'propose' | 'set' | 'get'
  readonly callers: number
  readonly forMs: number
  readonly keys: number
  readonly bytes: number
}

/** The time of one snapshot, in Unix ms. */
export interface Pause {
  readonly fromMs: number
  readonly untilMs: number
}

interface Delivered {
  readonly after: number
  readonly commands: readonly { readonly index: number; readonly command: { key: string; value: string } }[]
}

const [checkout = '', port] = process.argv.slice(2)
const raft = builtClient(checkout, Number(port))
let state: Map<string, string> | null = null
/** Null unless this is a listener. */
let heardIndex: number | null = null
let snapshotMs = 0
const pauses: Pause[] = []

const functions = {
  async listen(hooksPort: number) {
    state = new Map()
    const hooks = requireFrom<{ createHooks: typeof createHooks }>(checkout, 'raft-sidecar/hooks').createHooks({
      apply(command) {
        const { key, value } = command as { key: string; value: string }
        state?.set(key, value)
        return key
      },
      async snapshot() {
        if (snapshotMs > 0) {
          const fromMs = Date.now()
          await pause(snapshotMs)
          pauses.push({ fromMs, untilMs: Date.now() })
        }
        return [...(state ?? [])]
      },
      async restore(restored) {
        state = new Map(await restored.json<[string, string][]>())
      },
    })
    await hooks.listen(hooksPort)
  },

  async startListener(listenerPort: number) {
    const values = new Map<string, string>()
    heardIndex = 0
    const server = createServer(async (request, response) => {
      const { after, commands } = (await json(request)) as Delivered
      assert.ok(after <= (heardIndex ?? 0), 'The listener has missed commands')
      for (const { index, command } of commands) {
        values.set(command.key, command.value)
        heardIndex = index
      }
      response.writeHead(204).end()
    })
    await once(server.listen(listenerPort, '127.0.0.1'), 'listening')
  },

  /** Resolves when this instance has every command that was committed before. */
  async catchUp(_: null) {
    const { index } = await raft.propose({ key: 'last', value: '' }, { timeoutMs: 60_000 })
    await until(`the listener to get command ${index}`, () => heardIndex === null || heardIndex >= index)
  },

  async slowSnapshots(durationMs: number) {
    snapshotMs = durationMs
  },

  pauses: async (_: null) => pauses,

  run({ call, callers, forMs, keys, bytes, waitsForListener }: Calls & { readonly waitsForListener?: boolean }) {
    const value = 'x'.repeat(bytes - JSON.stringify(call === 'propose' ? { key: 'k1000', value: '' } : '').length)
    return repeatCalls(callers, forMs, async (number) => {
      const key = `k${number % keys}`
      if (call === 'set') await raft.kv.set(key, value)
      else if (call === 'get') assert.equal((await raft.kv.get(key))?.key, key)
      else if (waitsForListener) {
        const { index } = await raft.propose({ key, value }, { wait: 'delivered' })
        assert.ok(index <= (heardIndex ?? 0), 'The proposal did not wait for the listener')
      } else {
        const { result } = await raft.propose({ key, value })
        if (state !== null) assert.equal(result, key)
      }
    })
  },
}
export type Application = typeof functions

await serve(functions)
