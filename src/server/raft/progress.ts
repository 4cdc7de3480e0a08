// What the leader knows about one follower, and how much it may send. `probe` searches for the point where the logs
// agree, one message at a time. `replicate` sends entries within a window. `snapshot` waits for a snapshot to arrive,
// and sends only heartbeats.

import { assert } from './assert.ts'

interface InFlight {
  readonly lastIndex: number
  readonly bytes: number
  readonly sentMs: number
}

/** The leader's record of one follower: how much of the log it has, and which messages are in flight to it. */
export class Progress {
  /** The follower's log is durable and equal to the leader's through this index. */
  matchIndex = 0
  /**
   * Highest index that the follower may hold, even after `nextIndex` was lowered. The follower may have received
   * entries whose acknowledgements were lost.
   */
  mayHoldIndex = 0
  /** The next entry to send. */
  nextIndex: number
  state: 'probe' | 'replicate' | 'snapshot' = 'probe'
  /** The latest round of the leader that the follower has answered. */
  answeredRound = 0
  /**
   * Until this time, the follower does not help another node to become leader. By the leader's clock, with the drift
   * subtracted.
   */
  guaranteedUntilMs = Number.NEGATIVE_INFINITY
  /** Time of the follower's last answer, whatever it said. */
  lastContactMs: number
  /** Whether the follower's connection was closed and no answer has arrived since. */
  lost = false
  /** Whether the follower keeps up: at the last heartbeat, it held all that was committed one heartbeat earlier. */
  hasCaughtUp = false
  /** Whether the follower needed a snapshot, and has not reached the commit index since. */
  isRecovering = false
  /** The commit index that the follower was last sent. */
  sentCommitIndex = 0
  /** The `toldIndex` that the follower was last sent (early-commit.ts). */
  sentToldIndex = 0
  /**
   * Index of the entry whose commit the follower waits for, such as the no-op or the newest proposal that it forwarded.
   */
  awaitsCommitOf = 0
  /** Whether the follower can wait for the next heartbeat to learn of a commit. See AppendEntriesResponse. */
  isPatient = false
  /** Whether the follower's disk has free space. False until its first answer. */
  hasRoom = false
  /**
   * Time from sending the newest acknowledged entries to their acknowledgement. Infinity until the first
   * acknowledgement.
   */
  appendMs = Number.POSITIVE_INFINITY
  /** Whether entries for the follower are being read from storage. */
  loading = false
  /** The time at which the leader stops replicating to this non-voter. Null when the replication has no time limit. */
  untilMs: number | null = null
  #probing = false
  #inFlight: InFlight[] = []
  #inFlightBytes = 0
  readonly #maxMessages: number
  readonly #maxBytes: number

  constructor(nextIndex: number, nowMs: number, window: { readonly maxMessages: number; readonly maxBytes: number }) {
    this.nextIndex = nextIndex
    this.lastContactMs = nowMs
    this.#maxMessages = window.maxMessages
    this.#maxBytes = window.maxBytes
  }

  /** Whether the leader must wait for an answer, a heartbeat or a read from storage before it sends more entries. */
  get paused(): boolean {
    if (this.loading) return true
    if (this.state === 'probe') return this.#probing
    if (this.state === 'snapshot') return true
    return this.#inFlight.length >= this.#maxMessages || this.#inFlightBytes >= this.#maxBytes
  }

  /** When the oldest entries were sent that are not acknowledged. Infinity when there are none. */
  get oldestSentMs(): number {
    return this.#inFlight[0]?.sentMs ?? Number.POSITIVE_INFINITY
  }

  /** Whether no sent entries wait for an acknowledgement. */
  get idle(): boolean {
    return this.#inFlight.length === 0
  }

  becomeProbe(nextIndex: number): void {
    assert(
      nextIndex > this.matchIndex,
      () => `Cannot probe from ${nextIndex}: the follower matches through ${this.matchIndex}`,
    )
    this.#become('probe', nextIndex)
  }

  becomeReplicate(): void {
    this.#become('replicate', this.matchIndex + 1)
  }

  /** Enters the state `snapshot`, for a snapshot through this index. Heartbeats then ask whether it has arrived. */
  becomeSnapshot(index: number): void {
    assert(
      index > this.matchIndex,
      () => `A snapshot through ${index} is useless for a follower that matches through ${this.matchIndex}`,
    )
    this.#become('snapshot', index + 1)
    this.isRecovering = true
  }

  /** Records that a probe is in flight, which pauses sending to this follower. */
  probeSent(): void {
    this.#probing = true
  }

  /** Records that entries through `lastIndex` are in flight to the follower, and advances `nextIndex`. */
  entriesSent(lastIndex: number, bytes: number, nowMs: number): void {
    assert(this.state === 'replicate', 'Entries are sent to a follower only where the logs are known to agree')
    this.nextIndex = lastIndex + 1
    this.#inFlight.push({ lastIndex, bytes, sentMs: nowMs })
    this.#inFlightBytes += bytes
  }

  /** Records that the follower's log is durable through this index. Returns whether `matchIndex` has risen. */
  matched(index: number, nowMs: number): boolean {
    let oldest = this.#inFlight[0]
    while (oldest !== undefined && oldest.lastIndex <= index) {
      this.#inFlightBytes -= oldest.bytes
      this.appendMs = nowMs - oldest.sentMs
      this.#inFlight.shift()
      oldest = this.#inFlight[0]
    }
    if (index <= this.matchIndex) return false
    this.matchIndex = index
    this.nextIndex = Math.max(this.nextIndex, index + 1)
    return true
  }

  /** Whether a refusal of `rejectedIndex` answers the last message, and not an earlier one. */
  isCurrentRejection(rejectedIndex: number): boolean {
    // The follower refuses every heartbeat until the snapshot has arrived.
    if (this.state === 'snapshot' || rejectedIndex <= this.matchIndex) return false
    return this.state === 'replicate' || rejectedIndex === this.nextIndex - 1
  }

  /** Enters a state, and forgets the messages in flight. */
  #become(state: Progress['state'], nextIndex: number): void {
    this.mayHoldIndex = Math.max(this.mayHoldIndex, this.nextIndex - 1)
    this.state = state
    this.nextIndex = nextIndex
    this.#probing = false
    this.#inFlight = []
    this.#inFlightBytes = 0
  }
}
