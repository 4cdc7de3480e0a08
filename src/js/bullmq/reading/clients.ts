// The workers and the listeners of a queue, for `getWorkers` and `getQueueEvents`. Each has a key that ends with its
// session, so one that has crashed leaves the list.

import { randomUUID } from 'node:crypto'
import { hostname } from 'node:os'
import { deferred, within } from '../../client/calls/waiting.ts'
import type { SidecarConnection } from '../connection.ts'
import type { Methods, SidecarQueue } from '../sidecar-queue.ts'

interface Client {
  readonly name: string
  readonly host: string
  readonly pid: number
  readonly sinceMs: number
}

/** The list is only for people, so no start or stop waits longer for it. */
const patienceMs = 2000

export const clients = {
  async getClientList(queue) {
    const lines: string[] = []
    const options = { ...queue.callOptions, prefix: prefixOf(queue) }
    for await (const { value, createdIndex } of queue.connection.kv.list<Client>(options)) {
      const { name, host, pid, sinceMs } = value
      const age = Math.max(Math.floor((Date.now() - sinceMs) / 1000), 0)
      lines.push(`id=${createdIndex} addr=${host}:${pid} name=${name} age=${age}`)
    }
    return [lines.join('\n')]
  },
} satisfies Methods

/** For each connection, the functions that set the keys of its clients in a new session. */
const renewals = new WeakMap<SidecarConnection, Set<() => void>>()

/** Lists the object under this name until it closes. Never rejects. */
export async function announce(queue: SidecarQueue, name: string): Promise<void> {
  const { session } = queue.connection
  const key = prefixOf(queue) + randomUUID()
  const value: Client = { name, host: hostname(), pid: process.pid, sinceMs: Date.now() }
  const { promise, resolve } = deferred()
  let setIn: string | undefined
  let written: Promise<unknown> = Promise.resolve()
  const write = (change: Parameters<SidecarQueue['change']>[0]) => {
    written = written.then(() => queue.change(change)).then(() => resolve(), resolve as () => void)
  }
  const renew = () => {
    if (session.currentId === undefined || session.currentId === setIn) return
    setIn = session.currentId
    write({ set: key, value, session: setIn })
  }
  renewalsOf(queue.connection).add(renew)
  session.enter()
  queue.atClose.push(async () => {
    renewalsOf(queue.connection).delete(renew)
    resolve()
    if (setIn !== undefined) write({ delete: key })
    await within(written, patienceMs)
    session.leave()
  })
  renew()
  await within(promise, patienceMs)
}

function renewalsOf(connection: SidecarConnection): Set<() => void> {
  const known = renewals.get(connection)
  if (known !== undefined) return known
  const all = new Set<() => void>()
  renewals.set(connection, all)
  connection.session.listen({
    synced() {
      for (const renew of all) renew()
    },
  })
  return all
}

/** These are not among the keys of the queue, because workers outlast `obliterate`. */
function prefixOf({ storeName }: SidecarQueue): string {
  return `bullmq/clients/${storeName}/`
}
