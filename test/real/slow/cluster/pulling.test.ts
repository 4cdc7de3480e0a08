import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import {
  type Client,
  type ClusterEvent,
  CompactedError,
  createClient,
  type LoggedCommand,
} from '../../../../src/js/client/client.ts'
import { command } from '../../../tools/cluster/command.ts'
import { failureOf } from '../../../tools/cluster/refusals.ts'

const token = 'a-token-that-nobody-guesses'
const often = { SNAPSHOT_THRESHOLD: '20', MAX_LOG_ENTRIES: '5' }

let directory: string
let cluster: ClusterProcesses
/** n1 is called over a unix socket, the others over TCP. */
let clients: readonly [Client, Client, Client]

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'raft-sockets-'))
  const socket = `unix:${join(directory, 'n1')}`
  cluster = await ClusterProcesses.start({
    size: 3,
    env: (id) => ({ ...often, API_TOKEN: token, ...(id === 'n1' ? { API_LISTEN: socket } : {}) }),
  })
  clients = cluster.sidecars.map(({ id, apiUrl }) =>
    createClient({ url: id === 'n1' ? socket : apiUrl, token }),
  ) as unknown as [Client, Client, Client]
  for (const client of clients) await until('a leader', () => client.leader().catch(() => null))
})
after(async () => {
  for (const client of clients) await client.close()
  await cluster.close()
  await rm(directory, { recursive: true })
})

describe('a client with the token, over a unix socket or TCP', () => {
  it('reads the commands of other clients, and the events of the cluster', async () => {
    const [n1, n2, n3] = clients
    const abort = new AbortController()
    const seen = clients.map((client) => collect(client.watch({ signal: abort.signal })))
    const heard = clients.map((client) => collect(client.events({ signal: abort.signal })))
    const first = await n1.propose({ step: 1 }, { key: 'first', traceparent })
    const second = await n2.propose({ step: 2 }, { key: 'second' })
    const { index } = await n3.snapshot()
    for (const commands of seen) {
      await until('two commands', async () => (commands.length >= 2 ? true : null))
      assert.deepEqual(commands.slice(0, 2), [
        { ...placeOf(first), key: 'first', traceparent, command: { step: 1 }, skipped: false },
        { ...placeOf(second), key: 'second', traceparent: null, command: { step: 2 }, skipped: false },
      ])
    }
    const leader = await n1.leader()
    for (const events of heard) {
      await until('the leader event', async () => (leaderIn(events) === leader?.id ? true : null))
    }
    await until('the snapshot', async () => {
      const told = heard[2]?.filter(({ type }) => type === 'snapshot').at(-1)
      return told?.type === 'snapshot' && told.data.snapshot?.index === index ? true : null
    })
    abort.abort()

    await n2.kv.set('watched', 2)
    const commandLine = await command(cluster.get('n1'), 'get', 'watched')
    assert.deepEqual([commandLine.exitCode, commandLine.out], [0, '2\n'], commandLine.error)
  })

  it('gets nothing with another token', async () => {
    const { apiUrl, env } = cluster.get('n2')
    for (const url of [apiUrl, String(cluster.get('n1').env.API_LISTEN)]) {
      const stranger = createClient({ url, token: `${env.API_TOKEN}-of-old` })
      for (const call of [first(stranger.watch()), first(stranger.events()), stranger.kv.delete('watched')]) {
        const { code, status } = await failureOf(call)
        assert.deepEqual([code, status], ['unauthorized', 401])
      }
      await stranger.close()
    }
  })
})

describe('a client that was away while the log was compacted', () => {
  it('gets 410 with the first index that the log still holds, and continues from there', async () => {
    const [n1] = clients
    const { index } = await n1.propose('before')
    const seen = await collectUntil(n1, index, index - 1)
    const known = seen.at(-1)?.index ?? 0
    const written: number[] = []
    await until('the log to be compacted', async () => {
      const answers = await Promise.all(Array.from({ length: 10 }, (_, value) => n1.propose(value)))
      written.push(...answers.map(({ index }) => index))
      return (await n1.status()).firstIndex > known + 5 ? true : null
    })

    written.push((await n1.propose('after')).index)
    const last = Math.max(...written)
    // A snapshot may still be due, which would move the first index between the two reads.
    const snapshot = await n1.snapshot()
    await until('the last compaction', async () => {
      return (await n1.status()).firstIndex > snapshot.index - Number(often.MAX_LOG_ENTRIES)
    })

    const { code, status, firstIndex } = await compacted(collectUntil(n1, last, known))
    assert.deepEqual([code, status], ['compacted', 410])
    assert.ok(firstIndex > known + 1)
    const held = await collectUntil(n1, last, firstIndex - 1)
    assert.deepEqual(
      held.map(({ index }) => index),
      written.filter((index) => index >= firstIndex).sort((a, b) => a - b),
    )
  })
})

const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'

function placeOf({ index, term, timestamp }: Pick<LoggedCommand, 'index' | 'term' | 'timestamp'>) {
  return { index, term, timestamp }
}

async function compacted(call: Promise<unknown>): Promise<CompactedError> {
  const failure = await failureOf(call)
  assert(failure instanceof CompactedError, failure)
  return failure
}

/** Returns an array that fills in the background until the iteration is aborted. */
function collect<Item>(items: AsyncIterable<Item>): Item[] {
  const collected: Item[] = []
  const read = async () => {
    for await (const item of items) collected.push(item)
  }
  read().catch((error: unknown) => {
    if (!(error instanceof Error && error.name === 'AbortError')) throw error
  })
  return collected
}

async function collectUntil(client: Client, last: number, after: number): Promise<LoggedCommand[]> {
  const collected: LoggedCommand[] = []
  for await (const logged of client.watch({ after })) {
    collected.push(logged)
    if (logged.index >= last) break
  }
  return collected
}

async function first<Item>(items: AsyncIterable<Item>): Promise<Item> {
  for await (const item of items) return item
  throw new Error('The stream ended without an item')
}

/** Id of the leader in the last leader event, or null. */
function leaderIn(events: readonly ClusterEvent[]): string | null {
  const told = events.filter(({ type }) => type === 'leader').at(-1)
  return told?.type === 'leader' ? (told.data.leader?.id ?? null) : null
}
