// Logs the connections that this node dials to one peer: one line for each change of state.

import { olderRelease } from '../../../common/cluster-version.ts'
import type { NodeId } from '../../raft/entry.ts'
import { departedCode, tooNew } from '../handshake/handshake.ts'
import type { PeerSettings } from '../settings.ts'
import type { LinkChannel } from './channel.ts'
import { apiCode, type LinkEnd } from './link.ts'

/** Logs the state of this node's outgoing connection to one peer, once for each change. */
export class DiallerJournal {
  readonly #id: NodeId
  readonly #channel: LinkChannel
  readonly #settings: PeerSettings
  /** Prefix for log messages: "bulk " for the bulk connection, otherwise empty. */
  readonly #bulk: string
  readonly #subject: string

  constructor(id: NodeId, channel: LinkChannel, settings: PeerSettings) {
    this.#id = id
    this.#channel = channel
    this.#settings = settings
    this.#bulk = channel === 'bulk' ? 'bulk ' : ''
    this.#subject = `${this.#bulk}to ${id}`
  }

  /** Logs that a connection to the peer is established. */
  connected(address: string): void {
    const { journal } = this.#settings
    // The bulk connection opens right after the consensus connection. It is worth a line only when it fails.
    if (this.#channel === 'consensus')
      journal.info(
        this.#subject,
        `connected ${address}`,
        this.#fields(address),
        `Connected to ${this.#id} at ${address}`,
      )
    else journal.forget(this.#subject)
    journal.forget(`${this.#subject}, queue`)
  }

  /** Logs that the peer cannot be dialled, because its address is not host:port. */
  invalidAddress(address: string): void {
    const sentence = `Cannot dial ${this.#id}: its address '${address}' is not host:port; correct it in the membership`
    this.#warn(address, 'address', sentence)
  }

  /** An established connection ended, or an attempt failed. */
  lost(address: string, wasEstablished: boolean, end: LinkEnd): void {
    const link = `${this.#bulk}connection`
    const failed = this.#channel === 'consensus' ? `Cannot reach ${this.#id}` : `Cannot open a ${link} to ${this.#id}`
    const what = wasEstablished ? `Lost the ${link} to ${this.#id}` : failed
    // Parallel attempts fail in different ways. Only "refused" is distinguished, because it means that the machine runs
    // but the process does not.
    const state = wasEstablished || end.code === 'ECONNREFUSED' ? `${end.cause} ${end.code}` : 'unreachable'
    this.#warn(address, state, `${what} at ${address}: ${end.sentence}; retrying until it answers`)
  }

  /** Logs that this node or the peer has refused the connection. Returns the logged sentence. */
  refused(address: string, end: LinkEnd): string {
    const sentence = refusalSentence(`${this.#id} at ${address}`, end)
    const state = `${end.cause} ${end.code}`
    // This refusal only means that this node is leaving or rejoining the cluster, so it is not logged as a warning.
    if (end.code === departedCode) this.#settings.journal.info(this.#subject, state, this.#fields(address), sentence)
    else this.#warn(address, state, sentence)
    return sentence
  }

  /** Logs that messages to the peer are dropped, because it reads them too slowly. */
  queueFull(address: string): void {
    const { maxQueueBytes, dropsPastQueue } = this.#settings.limits[this.#channel]
    const sentence = `${this.#id} reads ${this.#bulk}messages too slowly: more than ${maxQueueBytes} bytes wait, the ${dropsPastQueue} are dropped`
    this.#settings.journal.warn(`${this.#subject}, queue`, 'full', this.#fields(address), sentence)
  }

  /** Logs a warning about this connection, unless the state and the address are the same as last time. */
  #warn(address: string, state: string, sentence: string): void {
    this.#settings.journal.warn(this.#subject, `${state} ${address}`, this.#fields(address), sentence)
  }

  /** Returns the structured fields of a log line about this peer. */
  #fields(address: string): object {
    return { peer: this.#id, address }
  }
}

/** Returns the log message for a connection that either end has refused, or whose other end is not a node. */
function refusalSentence(peer: string, { cause, code, sentence }: LinkEnd): string {
  if (cause === 'refusedByPeer' && code === departedCode) return `${peer} says: ${sentence}`
  if (cause === 'refusedByPeer' && code === tooNew) return olderRelease(peer)
  if (cause === 'refusedByPeer') return `Connection refused by ${peer} (${code}), it says: ${sentence}`
  if (cause === 'refusedByUs') return `Refused the node that answers as ${peer} (${code}): ${sentence}`
  if (code === apiCode) return `Cannot reach ${peer}: ${sentence}`
  return `The process that answers as ${peer} is not a peer: ${sentence}; check the members' addresses`
}
