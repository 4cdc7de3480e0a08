// Sends a node broken and hostile messages of members. The node must continue, and must be able to restart from its
// disk.

import { decodeMessage, encodeMessage } from '../../../src/server/peers/wire/codec.ts'
import { ProtocolError } from '../../../src/server/peers/wire/frames.ts'
import { unpackHeader } from '../../../src/server/peers/wire/header.ts'
import { decodeRecords } from '../../../src/server/storage/log/record.ts'
import { encodeSet } from '../../../src/server/store/command.ts'
import { Random } from '../../tools/random.ts'
import { AttackedNode } from './attacked-node.ts'
import { HostileMessages, type View } from './hostile-messages.ts'
import type { FuzzOptions } from './target.ts'

export const name = 'peer-messages'

/** Few, so that the node often answers between two messages. */
const messagesAtOnce = 5
const inputsPerProcess = 1000
const inputsPerDisk = 10_000

export async function run({ inputs, seed, progress }: FuzzOptions): Promise<void> {
  const random = new Random(seed)
  let done = 0
  while (done < inputs) {
    const attacked = new AttackedNode(random.next)
    for (let processes = inputsPerDisk / inputsPerProcess; processes > 0 && done < inputs; processes--) {
      await attacked.restart()
      const attack = new Attack(attacked, random)
      for (let count = 0; count < inputsPerProcess && done < inputs; count += messagesAtOnce) {
        try {
          await attack.step()
        } catch (error) {
          throw new Error(`The node ended after input ${done}: ${attack.lastMessages.join('\n')}`, { cause: error })
        }
        done += messagesAtOnce
      }
      progress(Math.min(done, inputs))
    }
  }
}

class Attack {
  readonly #attacked: AttackedNode
  readonly #random: Random
  readonly #messages: HostileMessages
  #round = 0
  #readId = 0
  #origin = 0
  lastMessages: string[] = []

  constructor(attacked: AttackedNode, random: Random) {
    this.#attacked = attacked
    this.#random = random
    this.#messages = new HostileMessages(random, () => attacked.node.store)
  }

  async step(): Promise<void> {
    this.lastMessages = []
    this.#propose()
    for (let i = 0; i < messagesAtOnce; i++) this.#send()
    await this.#attacked.settle()
    await this.#attacked.advance(this.#random.pick([0, 0, 10, 30, 300, 1000]))
    this.#learn()
  }

  #send(): void {
    const message = this.#messages.next(this.#view())
    this.lastMessages.push(JSON.stringify(message))
    const encoded = encodeMessage(message)
    const header = Buffer.from(encoded.header)
    const body = Buffer.concat(encoded.body)
    for (const part of [header, body]) {
      if (part.length > 0 && this.#random.chance(0.05))
        part[this.#random.integer(part.length)] = this.#random.integer(256)
    }
    try {
      const received = decodeMessage(unpackHeader(header), body, { from: message.from, to: 'n1', decodeRecords })
      this.#attacked.receive(received)
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error
    }
  }

  /** The node's own clients wait for answers that the attacker may forge. */
  #propose(): void {
    if (!this.#random.chance(0.2)) return
    const { node } = this.#attacked
    const command = { kind: 'store', payload: encodeSet('own', Buffer.from('1'), null), key: 'key-1' } as const
    node.propose(command, 1000).catch(() => {})
    node.readBarrier('store', 1000).catch(() => {})
  }

  #view(): View {
    const { node } = this.#attacked
    const { term, lastIndex, commitIndex, firstIndex } = node.status()
    return {
      term,
      lastIndex,
      commitIndex,
      firstIndex,
      lastTerm: term,
      round: this.#round,
      readId: this.#readId,
      origin: this.#origin,
    }
  }

  #learn(): void {
    for (const message of this.#attacked.takeSent()) {
      if (message.type === 'AppendEntries') this.#round = message.round
      if (message.type === 'ReadIndexRequest') this.#readId = message.readId
      if (message.type === 'ForwardedProposals') this.#origin = message.origin
      if (message.type === 'SnapshotAck') this.#messages.acknowledged(message.offset)
    }
  }
}
