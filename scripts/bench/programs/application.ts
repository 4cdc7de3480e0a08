// An application that uses the built client and hooks. Its arguments are the checkout and the port of its sidecar.

import assert from 'node:assert/strict'
import type { createHooks } from '../../../src/client/hooks.ts'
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

const [checkout = '', port] = process.argv.slice(2)
const raft = builtClient(checkout, Number(port))
let state: Map<string, string> | null = null

const functions = {
  async listen(hooksPort: number) {
    state = new Map()
    const hooks = requireFrom<{ createHooks: typeof createHooks }>(checkout, 'raft-sidecar/hooks').createHooks({
      apply(command) {
        const { key, value } = command as { key: string; value: string }
        state?.set(key, value)
        return key
      },
      snapshot: () => [...(state ?? [])],
      async restore(restored) {
        state = new Map(await restored.json<[string, string][]>())
      },
    })
    await hooks.listen(hooksPort)
  },

  run({ call, callers, forMs, keys, bytes }: Calls) {
    const value = 'x'.repeat(bytes - JSON.stringify(call === 'propose' ? { key: 'k1000', value: '' } : '').length)
    return repeatCalls(callers, forMs, async (number) => {
      const key = `k${number % keys}`
      if (call === 'set') await raft.kv.set(key, value)
      else if (call === 'get') assert.equal((await raft.kv.get(key))?.key, key)
      else {
        const { result } = await raft.propose({ key, value })
        if (state !== null) assert.equal(result, key)
      }
    })
  },
}
export type Application = typeof functions

await serve(functions)
