// Attacks on the peer ports of real processes: by clients without credentials, and by a process with the secret and the
// identity of a member.

import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { ClusterProcesses, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { newPeerSecret } from '../../../../../src/server/config/config.ts'
import type { PeerMessage } from '../../../../../src/server/node/peer-messages.ts'
import type { Standing } from '../../../../../src/server/node/ports.ts'
import type { SecurityOptions } from '../../../../../src/server/peers/handshake/security.ts'
import { encodeMessage } from '../../../../../src/server/peers/wire/codec.ts'
import { type Frame, frame } from '../../../../../src/server/peers/wire/frames.ts'
import { packHeader } from '../../../../../src/server/peers/wire/header.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { readMetafile } from '../../../../../src/server/storage/small-files/metafile.ts'
import { entry } from '../../../../tools/entries.ts'
import { Bench, HandPeer, identity, unprotected } from '../../../../tools/peers/peer-kit.ts'
import { appendEntries } from '../../../../tools/raft/kit/entries.ts'

const secret = newPeerSecret()
const security: SecurityOptions = { credentials: { kind: 'secret', secrets: [secret] }, allowsPlain: false }
const max48 = 2 ** 48 - 1
const ping = frame(packHeader([2]))

let cluster: ClusterProcesses
let bench: Bench

afterEach(async () => {
  await bench.close()
  await cluster.close()
})

async function start(env: Record<string, string>): Promise<void> {
  bench = new Bench(security)
  cluster = await ClusterProcesses.start({ size: 3, env: () => env })
  await write('before')
}

async function write(key: string): Promise<void> {
  const { apiUrl } = await cluster.leader()
  await until(`the write of ${key}`, async () => {
    const headers = { 'content-type': 'application/json' }
    const response = await fetch(`${apiUrl}/v1/kv/${key}`, { method: 'PUT', headers, body: '1' }).catch(() => null)
    return response?.status === 200
  })
}

/** Messages that no correct member would send to a node with this term and log. */
function hostile(from: string, to: string, { currentTerm: term, lastIndex }: Standing): readonly Frame[] {
  const envelope = { from, to, term }
  const prev = { term, index: lastIndex }
  const append = appendEntries({ ...envelope, prev, round: 1 })
  const answer = { type: 'AppendEntriesResponse', ...envelope, round: 1, leaseMs: 0, isStorageFull: false } as const
  const configuration = entry({
    term,
    index: lastIndex + 1,
    kind: 'configuration',
    timestampMs: max48,
    clusterTimeMs: 0,
    payload: Buffer.from('{"members":5}'),
  })
  const messages: readonly PeerMessage[] = [
    append,
    { ...append, entries: [configuration] },
    { ...append, term: max48 },
    { ...append, term: term + 1, prev: { term: 0, index: 0 }, leaderCommit: max48 },
    { ...answer, success: true, matchIndex: max48 },
    { ...answer, round: max48, success: true, matchIndex: 0 },
    {
      type: 'RequestVote',
      ...envelope,
      term: max48,
      lastEntry: { term: max48, index: max48 },
      leadershipTransfer: true,
    },
    { type: 'RequestVoteResponse', ...envelope, term: max48, voteGranted: false },
    { type: 'TimeoutNow', ...envelope },
    {
      type: 'SnapshotOffer',
      ...envelope,
      file: { lastIncluded: { term, index: max48 }, sizeBytes: max48, checksum: 1 },
    },
  ]
  const notJson = frame(packHeader([19, term, 7, [1], [0], [0], [0], [2]]), [Buffer.from('}{')])
  const notMessagepack = frame(new Uint8Array(60_000).fill(0xdd))
  return [...messages.map(encodeMessage), notJson, notMessagepack]
}

describe('a cluster continues', () => {
  it('when a process with the secret and the identity of a member sends impossible messages', async () => {
    await start({ PEER_SECRET: secret })
    const leader = await cluster.leader()
    const [follower, stolen] = cluster.sidecars.filter(({ id }) => id !== leader.id) as [SidecarProcess, SidecarProcess]
    await cluster.kill(stolen.id)
    const { identity: known, run, hardState } = await readMetafile(nodeDisk, stolen.dataDir)
    assert.ok(run !== null)
    const standing = { incarnation: known.incarnation, run, currentTerm: hardState.currentTerm, lastIndex: 1000 }
    for (const { id, peerAddress } of [leader, follower]) {
      for (let message = 0, count = 1; message < count; message++) {
        const peer = new HandPeer(await bench.dial(peerAddress))
        peer.hello(identity(stolen.id, { foundingDigest: known.foundingDigest }), id, { standing })
        await until(`${id} to answer`, () => peer.greetings.length === 1)
        const [greeting] = peer.greetings
        assert.ok(greeting?.type === 'hello', JSON.stringify(greeting))
        const frames = hostile(stolen.id, id, greeting.hello.standing)
        count = frames.length
        peer.say(frames[message] ?? ping)
        peer.say(ping)
        await until(`${id} to judge message ${message}`, () => peer.ended || peer.frames.length > 0)
        peer.socket.destroy()
      }
    }
    await write('after')
    assert.deepEqual(cluster.surprises, [])
  })

  it('when clients without credentials claim to be members, and believes nothing that they send', async () => {
    await start({})
    const [n1, n2] = cluster.sidecars as [SidecarProcess, SidecarProcess]
    await until('n1 to have met the others', async () => {
      return (await cluster.status(n1.id))?.members.every(({ self, reachable }) => self || reachable)
    })
    const told = new Set<string>()
    for (const cluster of ['default', 'test']) {
      for (const to of ['n1', 'n9']) {
        const peer = new HandPeer(await bench.dial(n1.peerAddress, unprotected))
        const run = { number: 64, id: 'forged', former: Array.from({ length: 63 }, (_, i) => `run-${i}`) }
        peer.hello(identity(n2.id, { cluster }), to, {
          standing: { incarnation: 'x', run, currentTerm: 9, lastIndex: 9 },
        })
        await until('the refusal', () => peer.ended)
        told.add(JSON.stringify(peer.greetings))
      }
    }
    assert.equal(told.size, 1, `refusals differ: ${[...told].join(' and ')}`)
    await Promise.all(cluster.sidecars.map(({ id }) => cluster.kill(id)))
    for (const { id } of cluster.sidecars) cluster.start(id)
    await write('after')
    assert.deepEqual(cluster.surprises, [])
  })
})
