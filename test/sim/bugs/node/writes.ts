// The planted bugs of src/server/node/writes/. See planted-bugs.ts.

import { bug, bugs, type PlantedBug, withSessions } from '../bug.ts'

export const nodeWritesBugs: readonly PlantedBug[] = [
  // Proposals
  {
    ...bugs('lines of a batch overtake each other', [
      ['server/node/writes/routing.ts', 'commands.length > 1 ? new LineOrder() : null', 'null'],
      ['server/node/writes/pending.ts', 'this.#isShuffled = true', ''],
    ]),
    directed: 'test/alone/node/whole/writes/batch-order.test.ts: a new leader gets the lines of a batch in order',
  },
  {
    ...bug(
      'batch goes on after a failed line',
      'server/node/writes/outcomes.ts',
      'if (mayCommitLater) pending',
      'if (false) pending',
    ),
    directed: 'test/alone/node/whole/writes/batch-order.test.ts: the lines after a line that is refused',
  },
  {
    ...bug(
      'results answered to the wrong proposer',
      'server/node/writes/pending.ts',
      'return origin === this.#origin ? this.#all.get(sequence) : undefined',
      'return this.#all.get(sequence)',
    ),
    directed:
      'test/alone/node/parts/writes/proposals.test.ts: an entry of another process with the same sequence does not answer a request',
  },
  {
    ...bug(
      'proposal that may still commit queued again',
      'server/node/writes/proposals.ts',
      "stage.state === 'repeating') && stage.term < term",
      "stage.state === 'repeating') && stage.term <= term",
    ),
    directed:
      'test/alone/node/parts/writes/proposals.test.ts: a command that was sent to the leader of the committed term is not proposed again, because it may follow',
  },
  {
    ...bug(
      'refusal of an earlier term accepted',
      'server/node/writes/proposals.ts',
      "pending?.stage.state === 'sent' && pending.stage.term === term ?",
      "pending?.stage.state === 'sent' ?",
    ),
    directed: 'test/alone/node/parts/writes/proposals.test.ts: a refusal',
  },
  {
    ...bug(
      'forwarded proposals accepted in another term',
      'server/node/writes/routing.ts',
      'message.term !== raft.currentTerm',
      'message.term > raft.currentTerm',
    ),
    directed: 'test/alone/node/whole/writes/forwarding.test.ts: a leader refuses commands that were forwarded for',
  },
  {
    ...bug(
      'timeout taken for a refusal',
      'server/node/writes/outcomes.ts',
      "'commit-timeout', 'unknown'",
      "'commit-timeout', 'not_applied'",
    ),
    directed: 'test/alone/node/parts/writes/proposals.test.ts: a command that times out reports its known state',
  },
  // Exactly once
  {
    ...bug(
      'proposals taken before every key of the log is known',
      'server/node/writes/routing.ts',
      'if (!this.#core.isReadyLeader) return',
      'if (this.#core.isBelowFloor) return',
    ),
    directed:
      'test/alone/node/whole/writes/keys.test.ts: a new leader appends no proposals before it knows every key of its log',
  },
  {
    ...bug(
      'uncommitted keys forgotten',
      'server/node/writes/repeated-keys.ts',
      'if (proposal.key === null) continue\n',
      "if (proposal.key !== '') continue\n",
    ),
    directed:
      'test/alone/node/whole/writes/keys.test.ts: only the first of several commands with the same key in one turn enters the log',
  },
  {
    ...bug(
      'committed keys forgotten',
      'server/node/writes/repeated-keys.ts',
      'const committed = store.find(key)',
      "const committed = store.find('')",
    ),
    directed:
      'test/alone/node/whole/writes/keys.test.ts: a new leader appends no proposals before it knows every key of its log',
  },
  {
    ...bug(
      'key that comes twice in a turn appended twice',
      'server/node/writes/repeated-keys.ts',
      'else if (key !== null && keys.has(key)) again.push(proposal)',
      "else if (key !== null && keys.has('')) again.push(proposal)",
    ),
    directed:
      'test/alone/node/whole/writes/keys.test.ts: only the first of several commands with the same key in one turn enters the log',
  },
  {
    ...bug(
      'uncommitted key of an earlier term taken for a duplicate',
      'server/node/writes/repeated-keys.ts',
      'this.#uncommitted.clear()',
      '',
    ),
    directed:
      'test/alone/node/parts/writes/repeated-keys.test.ts: a key of an earlier term can be appended again, because its entry may be lost',
  },
  {
    ...bug(
      'another command taken for an uncommitted one with the same key',
      'server/node/writes/proposals.ts',
      'store.isSame(pending, first)',
      'store.appliedIndex > 0',
    ),
    directed:
      'test/alone/node/whole/writes/keys.test.ts: a different command with a used key is refused, whether or not the first one is committed',
  },
  {
    ...bug(
      'repeat answered before the first is committed',
      'server/node/writes/proposals.ts',
      "this.#pending.become(pending, { state: 'repeating', term, first })\n",
      'this.#commitAsRepeat(pending, { id: first, timestampMs: 0 })\n',
    ),
    directed:
      'test/alone/node/whole/writes/keys.test.ts: a repeated command on the leader waits for the first one, and gets its index and result',
  },
  {
    ...bug(
      'repeat not marked as a duplicate',
      'server/node/writes/proposals.ts',
      'const command = { ...id, timestampMs, duplicate: true }',
      'const command = { ...id, timestampMs, duplicate: false }',
    ),
    directed:
      'test/alone/node/whole/writes/keys.test.ts: a repeated command on the leader waits for the first one, and gets its index and result',
  },
  {
    ...bug(
      'not_applied answered for a command that may be in a snapshot',
      'server/node/writes/outcomes.ts',
      "if (pending.doubt === null) this.fail(pending, code, 'not_applied', sentence)",
      "if (pending.sequence > 0) this.fail(pending, code, 'not_applied', sentence)",
    ),
    directed: 'test/alone/node/whole/writes/keys.test.ts: reports an unknown outcome',
  },
  {
    ...bug(
      'commands without a key forwarded again after a reconnect',
      'server/node/writes/proposals.ts',
      'if (pending.key === null) continue',
      '',
    ),
    directed:
      'test/alone/node/whole/writes/forwarding.test.ts: after a reconnect a follower forwards commands with a key again, and no others',
  },
  {
    ...bug(
      'keyed command answered by its last entry instead of the first',
      'server/node/writes/proposals.ts',
      "if (pending === undefined || pending.stage.state === 'committed') continue",
      'if (pending === undefined) continue',
    ),
    directed:
      'test/alone/node/parts/writes/proposals.test.ts: a command that is in the log twice, because its key had expired, is answered by its first entry',
  },
  // Skips
  {
    ...bug(
      'command skipped that an application has applied',
      'server/node/writes/skipping.ts',
      "const problem = mode === 'forced' ? null",
      'const problem = index >= 0 ? null',
    ),
    directed:
      'test/alone/node/parts/writes/skipping.test.ts: is not skipped when an application has applied it, and delivery continues',
  },
  {
    ...bug(
      'member answers for a command that it may still deliver',
      'server/node/writes/skipping.ts',
      'if (store.skips.holdOf(index)?.at.index !== heldAt) return',
      '',
    ),
    directed: 'test/alone/node/parts/writes/skipping.test.ts: is not skipped before every member holds it',
  },
  // Snapshots and what leaves the log (§7)
  {
    ...bug(
      'proposals repeated that a snapshot may hold',
      'server/node/writes/proposals.ts',
      "this.#outcomes.fail(pending, 'leadership-lost', 'unknown', sentence)",
      'void sentence\n        this.#queue(pending, nowMs)',
    ),
    directed:
      'test/alone/node/whole/disk/install-snapshot.test.ts: after an installation, the fate of forwarded commands is unknown',
  },
  {
    ...bug(
      'results invented for commands in a snapshot',
      'server/node/writes/proposals.ts',
      'if (key === null) this.#outcomes.resultUnknown(pending, why)',
      'if (key === null) this.#outcomes.answerResult(pending, stage.command, { ok: true, why })',
    ),
    directed:
      'test/alone/node/whole/disk/install-snapshot.test.ts: the result of a command is unknown when the application was restored from a snapshot that covers it',
  },
  ...withSessions([
    // Numbered keys
    bug(
      'numbered key accepted below the floor',
      'server/node/writes/repeated-keys.ts',
      'if (store.isRetired(key)) return null',
      '',
    ),
  ]),
]
