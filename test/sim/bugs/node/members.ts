// The planted bugs of src/server/node/members/. See planted-bugs.ts.

import { bug, bugs, inFleets, type PlantedBug } from '../bug.ts'

export const nodeMembersBugs: readonly PlantedBug[] = [
  {
    ...bugs('a preferred voter gets the leadership whenever it has been healthy for 30 s', [
      ['server/node/application/preferred-leader.ts', 'const watchMs = 3000', 'const watchMs = 30_000'],
      ['server/node/application/preferred-leader.ts', 'const firstWaitMs = 60_000', 'const firstWaitMs = 0'],
    ]),
    directed: 'test/sim/slow/priorities.test.ts: gets it ever more rarely',
  },
  // Members that lost data
  {
    ...bug(
      'member with an emptied disk accepted',
      'server/node/members/known-peers.ts',
      'const what = this.#otherDirectory(known, shown) ?? this.#lessThanBefore',
      'const what = this.#lessThanBefore',
    ),
    directed: 'test/alone/node/parts/members/known-peers.test.ts: another incarnation',
  },
  {
    ...bug(
      'member with an older copy of its directory accepted',
      'server/node/members/known-peers.ts',
      'if (then === null || then === run.id) return null',
      'if (then !== undefined) return null',
    ),
    directed: 'test/alone/node/parts/members/known-peers.test.ts: the same run of another process',
  },
  {
    ...bug(
      'member with an older term accepted',
      'server/node/members/known-peers.ts',
      'if (shown.currentTerm < known.currentTerm)',
      'if (shown.currentTerm < 0)',
    ),
    directed:
      'test/alone/node/parts/members/known-peers.test.ts: is refused when it lacks a term or an entry that it acknowledged, even after a restart of this node',
  },
  {
    ...bug(
      'member without its acknowledged entries accepted',
      'server/node/members/known-peers.ts',
      'if (shown.lastIndex < index)',
      'if (shown.lastIndex < 0)',
    ),
    directed:
      'test/alone/node/parts/members/known-peers.test.ts: is refused when it lacks a term or an entry that it acknowledged, even after a restart of this node',
  },
  {
    ...bug(
      'member accepted before its identity is saved',
      'server/node/members/known-peers.ts',
      'await this.#remember(id, standing).durable\n',
      'void this.#remember(id, standing).durable\n',
    ),
    directed:
      'test/alone/node/parts/members/known-peers.test.ts: is accepted only when its incarnation and its run are durable',
  },
  // Moved machines, and several clusters with one name
  {
    ...bug(
      'moved members never dialled',
      'server/node/members/rivals.ts',
      'options.transport.dialAt(id, peerAddress)',
      '{}',
    ),
    directed:
      'test/alone/node/whole/members/rivals.test.ts: a member that answers at another address is dialled there, and no more visited once it is connected',
  },
  {
    ...bug(
      'clusters accept writes side by side',
      'server/node/members/rivals.ts',
      'return other.hasQuorum && isStronger(other, this.#strength)',
      'return false',
    ),
    directed: 'test/alone/node/whole/members/rivals.test.ts: a cluster gives way while a stronger one answers',
  },
  bug(
    'smaller of two clusters continues',
    'server/node/members/rivals.ts',
    'if (other.voters !== own.voters) return other.voters > own.voters',
    'if (other.voters !== own.voters) return other.voters < own.voters',
  ),
  {
    ...bug(
      'both of two clusters give way',
      'server/node/members/rivals.ts',
      'if (other.after.index !== own.after.index) return other.after.index > own.after.index',
      'if (other.after.index !== own.after.index) return true',
    ),
    directed:
      'test/alone/node/whole/members/rivals.test.ts: of any two clusters that were founded separately, exactly one continues',
  },
  {
    ...bugs('silent cluster still stops the other one', [
      [
        'server/node/members/rivals.ts',
        'place.found !== null && nowMs - place.found.heardMs < this.#holdMs',
        'place.found !== null',
      ],
      ['server/node/members/rivals.ts', 'const hadQuorum = nowMs - quorumMs < this.#holdMs', 'const hadQuorum = true'],
    ]),
    directed: 'test/alone/node/whole/members/rivals.test.ts: and continues when that one is silent',
  },
  {
    ...bug(
      'old members outvote a restored node',
      'server/node/members/rivals.ts',
      'if (restore !== null) return this.#describe(restore)',
      '',
    ),
    directed:
      'test/alone/node/whole/members/slow/later-restores.test.ts: stands for no election beside a later restore',
  },
  {
    ...bug(
      'quiet cluster forgets that it has outlasted a restore',
      'server/node/members/restore-recorder.ts',
      'this.#writeEntry(nowMs)',
      '{}',
    ),
    directed: 'test/alone/node/whole/members/slow/later-restores.test.ts: writes one entry',
  },
  ...inFleets([
    bug(
      'even number of voters stays',
      'server/node/members/voter-plan.ts',
      'possible % 2 === 1 ? possible : possible - 1',
      'possible',
    ),
    bug(
      'successor comes before the lost voter goes',
      'server/node/members/voter-plan.ts',
      '(voters.length > wanted || promote !== null)) return standBy',
      '(voters.length > wanted || promote !== null)) return voters.length > wanted ? standBy : promote',
    ),
    bug('voters stay in one zone', 'server/node/members/voter-plan.ts', 'voter.zone === zone', 'true'),
    bug(
      'lost member never leaves the list',
      'server/node/members/voter-plan.ts',
      'unixMs - lostAtMs >= forgetAfterMs',
      'false',
    ),
    bug('departed member never returns', 'server/node/members/rivals.ts', 'this.#readmit(peerAddress)\n', '{}\n'),
  ]),
]
