// The planted bugs of src/server/delivery/. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

export const deliveryBugs: readonly PlantedBug[] = [
  // Exactly once
  {
    ...bug(
      'lost answer taken for the answer null',
      'server/delivery/loop/position.ts',
      'this.#events.applied(position, unacknowledged, null)',
      'this.#events.applied(position, unacknowledged, unacknowledged.map(() => null))',
    ),
    directed: 'test/alone/delivery/delivery.test.ts: commands whose acknowledgement was lost are not delivered again',
  },
  {
    ...bug(
      'later result replaces the first',
      'server/delivery/results.ts',
      'if (this.#results.has(index)) return false',
      '',
    ),
    directed: 'test/alone/delivery/results.test.ts: the first answer to a keyed command is kept',
  },
  {
    ...bug(
      'result learned for another command',
      'server/delivery/results.ts',
      'this.keep(index, resultJson)',
      'this.keep(index + 1, resultJson)',
    ),
    directed:
      'test/alone/delivery/results.test.ts: the result of a command whose acknowledgement was lost is learned from other nodes',
  },
  {
    ...bug(
      'result kept for another command',
      'server/delivery/results.ts',
      'results[i] as string',
      'results[0] as string',
    ),
    directed:
      'test/alone/delivery/results.test.ts: a result of more than 4096 bytes is not kept, and delivery reports that it was too long',
  },
  {
    ...bug(
      'kept result of a set-aside instance given',
      'server/node/writes/proposals.ts',
      "pending.kind !== 'store' && this.#core.gate.isClosed",
      'false',
    ),
    directed: 'test/sim/instances/slow/kept-results.test.ts: a repeat that waits while its node is set aside',
  },
  // Listeners and web servers
  {
    ...bug(
      'keys are kept for an absent listener',
      'server/node/application/listeners.ts',
      'return hasAbsent || store',
      'return store',
    ),
    directed: 'test/sim/slow/absent-listeners.test.ts: the log is kept from the first command',
  },
  {
    ...bug(
      'snapshot takes a listener past its command',
      'server/node/application/listeners.ts',
      "isNew ? 'newest' : 'held'",
      "isNew ? 'newest' : 'newest'",
    ),
    directed: 'test/sim/slow/absent-listeners.test.ts: the log is kept from the first command',
  },
  {
    ...bug(
      'lull is taken for a gap',
      'server/node/application/listeners.ts',
      'return base <= lull.through || index >= this.#commandsEnd',
      'return false',
    ),
    directed: 'test/sim/slow/absent-listeners.test.ts: a listener that returns before the first command',
  },
  {
    ...bug('permanent member departs', 'server/node/members/voter-plan.ts', ' && !member.isPermanent', ''),
    directed: 'test/sim/slow/absent-listeners.test.ts: a permanent member stays listed',
  },
  {
    ...bug('listener departs in silence', 'server/node/members/departures.ts', '[...departed, ...lost]', 'lost'),
    directed: 'test/sim/slow/absent-listeners.test.ts: every node warns of a departed listener',
  },
  {
    ...bug(
      'absent listener forgotten in a restart',
      'server/node/application/listeners.ts',
      'reported ?? this.#recordedIndexOf(id)',
      'reported ?? Infinity',
    ),
    directed: 'test/sim/slow/listeners.test.ts: the log stays for an absent member across restarts',
  },
  {
    ...bug(
      'listener not told of a gap',
      'server/delivery/listener/sender.ts',
      'isMissed: place.now.missed === 1',
      'isMissed: false',
    ),
    directed: 'test/sim/slow/listeners.test.ts: a nearly full disk frees the log',
  },
  {
    ...bug('cut snapshot accepted', 'server/delivery/http/end-mark.ts', 'if (tail.equals(wanted))', 'if (true)'),
    directed: 'test/alone/delivery/end-mark.test.ts: the mark is removed wherever the chunks end',
  },
  // Skips
  {
    ...bug(
      'held command delivered',
      'server/delivery/batches/batches.ts',
      'const isHeld = source.isHeld(index)',
      'const isHeld = source.isHeld(-1)',
    ),
    directed:
      'test/alone/delivery/skip.test.ts: delivery stops before a held command, and continues when the cluster has decided about it',
  },
  {
    ...bug(
      'skipped command delivered',
      'server/delivery/batches/batches.ts',
      'if (isCommand(entry) && !source.isSkipped(index)) {',
      'if (isCommand(entry)) {',
    ),
    directed: 'test/alone/delivery/skip.test.ts: a skipped command is not delivered, and the commands around it are',
  },
  // Snapshots and what leaves the log (§7)
  {
    ...bug(
      'commands lost after a restore',
      'server/delivery/loop/position.ts',
      'this.#move(appliedIndex, position)',
      'this.#move(appliedIndex + 1, position)',
    ),
    directed:
      'test/alone/delivery/restore.test.ts: an empty application is restored, and gets the commands after the snapshot',
  },
  {
    ...bug(
      'commands repeated after a restore',
      'server/delivery/loop/position.ts',
      'this.#move(appliedIndex, position)',
      'this.#move(position - 1, position)',
    ),
    directed:
      'test/alone/delivery/restore.test.ts: an empty application is restored, and gets the commands after the snapshot',
  },
  {
    ...bug(
      'restored to another position',
      'server/delivery/snapshots/restoration.ts',
      'hooks.restore({\n    position: state.position,',
      'hooks.restore({\n    position: appliedIndex,',
    ),
    directed:
      'test/alone/delivery/restore.test.ts: an empty application is restored, and gets the commands after the snapshot',
  },
  {
    ...bug(
      'application restored from a snapshot that is too old for the log',
      'server/delivery/snapshots/restoration.ts',
      'if (appliedIndex < source.firstIndex - 1) {',
      'if (appliedIndex < 0) {',
    ),
    directed:
      'test/alone/delivery/restore.test.ts: delivery stops and says what to do when the log begins too late and…',
  },
  // Delivery
  bug(
    'applied twice',
    'server/delivery/batches/batches.ts',
    'this.#entries = this.#entries.filter(({ index }) => index > appliedIndex)',
    '',
  ),
  {
    ...bug(
      'lost acknowledgement never corrected',
      'server/delivery/loop/position.ts',
      'if (position <= this.#appliedIndex) return false',
      'return false',
    ),
    directed: 'test/alone/delivery/delivery.test.ts: commands whose acknowledgement was lost are not delivered again',
  },
  {
    ...bug(
      'batch that got a 409 counted as sent',
      'server/delivery/loop/sender.ts',
      "if (answer.type !== 'elsewhere') this.#locator.sent",
      'this.#locator.sent',
    ),
    directed: 'test/alone/delivery/shared-database.test.ts: delivery stops at the third time',
  },
  {
    ...bug(
      'position from before a restart taken for that of the restarted application',
      'server/delivery/loop/sender.ts',
      'continueAfter(outcome.position, before)',
      'continueAfter(outcome.position, state.stage)',
    ),
    directed:
      'test/alone/delivery/health-gate.test.ts: a position from before a possible restart does not count as that of the restarted application',
  },
]
