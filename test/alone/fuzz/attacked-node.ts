// The production node with its storage, on a disk in memory and with a clock that the fuzzer advances. The messages
// that the node sends are collected.

import { setImmediate as macrotask } from 'node:timers/promises'
import type { FatalError } from '../../../src/server/base/errors.ts'
import { createNode, type RaftNode } from '../../../src/server/node/node.ts'
import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import { spokenVersions } from '../../../src/server/peers/handshake/protocol-version.ts'
import type { Configuration } from '../../../src/server/raft/configuration.ts'
import { encodeEntry } from '../../../src/server/storage/log/record.ts'
import { KnownPeersFile } from '../../../src/server/storage/small-files/known-peers.ts'
import { openStorage } from '../../../src/server/storage/storage.ts'
import { FakeTransport, ManualClock, testSettings } from '../../tools/node/fakes.ts'
import { MemoryDisk } from '../../tools/storage/memory-disk.ts'

const directory = '/n1'

/** The attacked node is n1. */
export const founding: Configuration = {
  members: ['n1', 'n2', 'n3'].map((id) => ({ id, peerAddress: `${id}:4000`, role: 'voter' })),
}

export class AttackedNode {
  readonly #random: () => number
  readonly #disk = new MemoryDisk()
  #clock = new ManualClock()
  #transport = new FakeTransport([], ['n2', 'n3'])
  #node: RaftNode | null = null
  #failure: FatalError | null = null
  #runs = 0

  constructor(random: () => number) {
    this.#random = random
  }

  get node(): RaftNode {
    if (this.#node === null) throw new Error('The node has not started')
    return this.#node
  }

  /** Kills the simulated process if there is one, and starts another one on the same disk. */
  async restart(): Promise<void> {
    this.#disk.killProcesses()
    const disk = this.#disk.mount()
    const clock = new ManualClock()
    const onFatal = (error: FatalError) => {
      if (this.#clock === clock) this.#failure ??= error
    }
    const transport = new FakeTransport([], ['n2', 'n3'])
    for (const { id } of founding.members) transport.versions.set(id, spokenVersions.newest)
    this.#clock = clock
    this.#transport = transport
    const storage = await openStorage({
      disk,
      directory,
      identity: { cluster: 'fuzz', nodeId: 'n1', newIncarnation: '0011', foundingConfiguration: founding },
      newRunId: `run-${++this.#runs}`,
      segmentBytes: 256 * 1024,
      reserveBytes: 0,
      after: clock.after.bind(clock),
      onFailure: onFatal,
    })
    const node = createNode({
      id: 'n1',
      storage,
      incarnation: storage.identity.incarnation,
      joinedIndex: storage.identity.joinedIndex,
      discovery: testSettings.discovery,
      run: storage.run,
      knownPeers: await KnownPeersFile.open(disk, directory),
      transport,
      delivery: null,
      digest: (kind, payload) => `${kind}${Buffer.from(payload).toString('base64')}`,
      clock,
      random: this.#random,
      encodeEntry,
      observer: { event: () => {} },
      version: spokenVersions.newest,
      release: testSettings.release,
      settings: testSettings.settings,
      raft: {
        ...testSettings.raft,
        leaseReads: true,
        promisedMs: testSettings.raft.electionTimeoutMinMs,
        maxLogEntries: 20,
      },
      snapshots: { ...testSettings.snapshots, threshold: 200 },
      limits: { ...testSettings.limits, maxIdempotencyKeys: 1000 },
      appUrl: null,
      onFatal,
    })
    this.#node = node
    let isStarting = true
    const started = node.start().finally(() => {
      isStarting = false
    })
    while (isStarting) await this.settle()
    await started
  }

  receive(message: PeerMessage): void {
    this.#transport.events?.received(message)
  }

  /** Messages that the node has sent since the last call. */
  takeSent(): readonly PeerMessage[] {
    return this.#transport.sent.splice(0)
  }

  async advance(ms: number): Promise<void> {
    this.#clock.wallMs += ms
    const untilMs = this.#clock.nowMs + ms
    while (this.#clock.advanceToTimer(untilMs)) await this.settle()
  }

  /** Runs the node until it is idle. Rejects when the node has ended, or never becomes idle. */
  async settle(): Promise<void> {
    for (let turns = 0; turns < 1000; turns++) {
      await macrotask()
      const isBusy = this.#clock.turn()
      if (this.#failure !== null) throw this.#failure
      if (!isBusy) return
    }
    throw new Error('The node does not become idle within 1,000 turns')
  }
}
