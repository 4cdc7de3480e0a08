// Instances on raft-sidecar, with the client and the hooks of their checkout.

import assert from 'node:assert/strict'
import type { createHooks } from '../../../../src/js/client/hooks.ts'
import { builtClient, requireFrom } from '../serve.ts'
import { type Instance, type Message, type Placement, slots } from './instance.ts'

export async function onHooks({ directory, port, ownPort = 0, zone, arrived }: Placement): Promise<Instance> {
  const raft = builtClient(directory, port)
  const hooks = requireFrom<{ createHooks: typeof createHooks }>(directory, 'raft-sidecar/hooks').createHooks({
    apply(command) {
      const { id, to } = command as Message
      if (to === zone) arrived(id)
      return id
    },
    snapshot: () => [],
    restore() {},
  })
  await hooks.listen(ownPort)
  return { propose: async (message) => assert.equal((await raft.propose(message)).result, message.id) }
}

export async function onStore({ directory, port, zone, arrived }: Placement): Promise<Instance> {
  const raft = builtClient(directory, port)
  const queueFor = (to: Message['to']) => raft.queue<Message, void>(`zone-${to}`)
  for (const to of [zone, 'any'] as const)
    await queueFor(to).work(({ data }) => arrived(data.id), { slots, stopOnSignals: false }).ready
  const add = (message: Message) => queueFor(message.to).add(message)
  return {
    set: (message) => raft.kv.set(message.key, message),
    get: ({ key }) => raft.kv.get(key),
    add,
    run: async (message) => queueFor(message.to).result((await add(message)).id),
  }
}
