// Everything that the simulator excuses or leaves out, with the words that allow it. They are from docs/guarantees.md,
// or from the exceptions in docs/reference/limits.md.
// test/alone/project/exemptions.test.ts compares these lists with those pages.

export interface Exemption {
  /** Where it is made, relative to this folder. */
  readonly files: readonly string[]
  readonly what: string
  readonly guarantees: readonly [string, ...string[]]
}

/** A check calls `world.excuse` with the name, at the moment when it lets such an outcome pass. */
export const excusedOutcomes = {
  timeout: {
    files: ['disks/promises.ts'],
    what: 'An election may fork the history, if a node votes without its lost data after the wait.',
    guarantees: ['No acknowledged write is lost, if the node catches up with a leader within 30 seconds'],
  },
  'no boot': {
    files: ['disks/promises.ts'],
    what: 'The same without a boot or a torn end, and for an emptied founder.',
    guarantees: [
      'A data directory that you set back without a boot gets only the second promise.',
      'It does not notice if those writes are gone without a trace.',
    ],
  },
  'sole voter': {
    files: ['disks/promises.ts'],
    what: 'The same for a sole voter.',
    guarantees: ['The first promise for a disk that goes back excludes a sole voter'],
  },
  'two voters become three': {
    files: ['disks/promises.ts'],
    what: 'The same while a third voter is added.',
    guarantees: ['a cluster of two voters while it adds a third.'],
  },
  'frozen leader': {
    files: ['disks/promises.ts'],
    what: 'A leader of a forgotten term may fork the history, if a pause or a very short boot kept it in office.',
    guarantees: ['if a former leader was paused while the machine booted, and wakes up believing that it still leads.'],
  },
  'second disk': {
    files: ['disks/promises.ts', 'nemesis.ts', 'clusters/faults.ts'],
    what: 'An election may fork if two such nodes vote in it. A second disk fails only beside an intact majority.',
    guarantees: ['For **one** such disk, there are two promises'],
  },
  'unsaved commit': {
    files: ['disks/branches.ts'],
    what: 'A restarted node must keep only the commits that it has saved.',
    guarantees: ['A node may not know of the commits of its last second.'],
  },
  fork: {
    files: ['disks/promises.ts', 'disks/aftermath.ts'],
    what: 'After a fork or its first sign, the checks that need one history end, and so do those of progress.',
    guarantees: [
      'After a fork, reads can be stale, and a lock can have two holders.',
      'Indexes and fencing tokens can repeat.',
      'Jobs and retried writes can take effect again, instances can differ, and a side without a majority stops.',
    ],
  },
  'copy of a sole voter': {
    files: ['clusters/faults.ts', 'clusters/clients.ts'],
    what: 'The copy of a sole voter counts as another cluster, whose reads are not checked.',
    guarantees: ['The first promise for a disk that goes back excludes a sole voter'],
  },
  'cut end': {
    files: ['member.ts'],
    what: 'A log may be shorter after damage to its newest batch.',
    guarantees: ['it may mistake damaged writes of its last second for unfinished ones, and cut them off.'],
  },
  'damaged disk': {
    files: ['member.ts', 'nemesis.ts', 'erasure/remedies.ts'],
    what: 'A node with a damaged or old disk may exit, and need not make progress.',
    guarantees: ['A node refuses to start from a damaged log.', 'The other nodes refuse an old copy'],
  },
  'erased data returns': {
    files: ['erasure/erasures.ts'],
    what: 'A disk that went back may hold erased data, until its node reports an erasure on that disk.',
    guarantees: ['Like a backup, an old copy of a disk brings erased data back.'],
  },
  'application goes back': {
    files: ['erasure/erasures.ts'],
    what: 'A replaced state may hold erased data, if the application returned to a state from before the deletion.',
    guarantees: ['An application that restarts with an older state brings its deleted data back.'],
  },
  'failed disk': {
    files: ['member.ts'],
    what: 'A node may exit after a failed sync, or at a start on a full disk.',
    guarantees: ['A node exits when its disk fails, and may need free space to start.'],
  },
  'outdated former member': {
    files: ['member.ts'],
    what: 'A node may exit if the cluster version rose above its release while it was not a member.',
    guarantees: ['An upgrade does not wait for a member that has left or was removed.'],
  },
  'no majority': {
    files: ['progress.ts', 'nemesis.ts', 'clusters/history.ts'],
    what: 'Only a connected majority of running voters that have lost no data must make progress.',
    guarantees: ['Reads and writes continue while a majority of the voting nodes can reach each other.'],
  },
  'stuck disk': {
    files: ['progress.ts'],
    what: 'A voter whose disk is full or hangs counts only for reads, and may fail those that need its disk.',
    guarantees: [
      'An acknowledged write is on the disks of a majority of the voting nodes.',
      'A voter that is behind must catch up before it counts.',
    ],
  },
  'early commit': {
    files: ['progress.ts'],
    what: 'Reads may wait for an entry that followers may commit early, while no follower can save it.',
    guarantees: ['In such a cluster, reads can stop with the writes when no follower can save a write'],
  },
  'absent founder': {
    files: ['clusters/history.ts'],
    what: 'No cluster need be founded while one of its first machines stays down.',
    guarantees: ['A new cluster needs every node in `MEMBERS`.'],
  },
  'two founders': {
    files: ['clusters/history.ts'],
    what: 'Two machines with the name of the founder may keep each other from founding a cluster.',
    guarantees: ['It may not start while two machines have the same `NODE_ID`.'],
  },
  'leader out of reach': {
    files: ['progress.ts', 'simulation.ts'],
    what: 'A voter of such a majority need not answer while a fault lies between it and the leader.',
    guarantees: ['A node serves writes and linearizable reads only while it reaches the leader.'],
  },
  'returning voter': {
    files: ['progress.ts'],
    what: 'A voter does not count for that majority while it catches up, or waits after a boot.',
    guarantees: [
      'A voter that is behind must catch up before it counts.',
      'After a power cut, the election waits for one voter more than a majority, or for 30 seconds',
    ],
  },
  'regular tick': {
    files: ['deadlines.ts'],
    what: "The leader's own proposals may wait for a regular tick. So may work after a disk fills or a clock moves.",
    guarantees: [
      "The leader's background work, and a node's reaction to a full disk or a changed clock",
      'may wait for the next heartbeat.',
    ],
  },
  'lost by a restore': {
    files: ['clusters/operator.ts'],
    what: 'A restored or recovered cluster has only the writes of its source.',
    guarantees: ['you can lose the newest writes.'],
  },
  'files of a drill': {
    files: ['worst-day/accounts.ts', 'worst-day/total-loss.ts'],
    what: "A directory with a drill's file may be refused, if the refusal names an index that works.",
    guarantees: ["A drill's files need `--until INDEX`"],
  },
  'damaged backup file': {
    files: ['worst-day/accounts.ts'],
    what: 'The same for a directory with several clusters and a damaged file.',
    guarantees: ['when a damaged file hides how long an earlier cluster wrote.'],
  },
  'late drill': {
    files: ['worst-day/total-loss.ts'],
    what: 'A restore may take a drill if the usable files of production end before the drill began.',
    guarantees: ["A drill that began after production's last saved entry looks like a real restore"],
  },
  'slow link': {
    files: ['coordination/coordination.ts', 'gaining.ts'],
    what: 'A client may get no lock while its node keeps taking entries through a narrow link, and stays behind.',
    guarantees: ["A link or a disk can be slower than the cluster's writes", 'its own clients may get no locks'],
  },
  'listener ahead': {
    files: ['worst-day/disasters.ts'],
    what: 'The operator replaces the state of a listener without a position, although no node asks.',
    guarantees: ['After a restore or a recovery, no node notices that a listener without a saved position'],
  },
  'quiet gap': {
    files: ['worst-day/settle.ts'],
    what: 'The operator proposes a command, so that a listener is told of its gap.',
    guarantees: ['is told of a gap only together with the next command.'],
  },
  'time ahead': {
    files: ['invariants/truth.ts', 'whole/history.ts'],
    what: 'The clock of a sole voter may move or stop timestamps, and jobs then wait.',
    guarantees: [
      'After a write while most clocks were ahead',
      'delays, schedules and timers wait until the true time has caught up.',
      'They also wait while most clocks are behind.',
    ],
  },
  'paused holder': {
    files: ['coordination/holder.ts'],
    what: 'A paused client counts as a holder only for its promised time.',
    guarantees: ['A paused process learns of the loss too late.'],
  },
  'expired key': {
    files: ['writes.ts', 'invariants/committed-log.ts'],
    what: 'A write may take effect again after its key has expired.',
    guarantees: ['The cluster always remembers a key for a minute.', 'Usually it remembers a key for 24 hours.'],
  },
  'full store': {
    files: ['coordination/coordination.ts'],
    what: 'An operator removes jobs and schedules from a full store.',
    guarantees: ['jobs may wait until you make room.'],
  },
  'failure job without data': {
    files: ['model/jobs/failure-jobs.ts'],
    what: 'After a time-out in a nearly full store, an `onFailure` job may have the data or not.',
    guarantees: ['adds may lack the data of the failed one.'],
  },
  'outdated attempt': {
    files: ['whole/workloads/sagas.ts', 'whole/workloads/saga-workflow.ts'],
    what: 'An attempt from before a compensation may begin steps for 10 seconds. Other code runs until it is told.',
    guarantees: [
      'A step that begins in those 10 seconds can overlap a refund',
      'Code outside steps is stopped only by its signal',
    ],
  },
  'long log': {
    files: ['member.ts'],
    what: 'Some logs need not become short.',
    guarantees: [
      'The log can outgrow its limit while a snapshot is impossible or postponed',
      'or while a listener lacks a command.',
    ],
  },
  'departed member': {
    files: ['fleet/fleet.ts'],
    what: 'A machine is switched on for a departed member.',
    guarantees: ['A member that has left can return only through a machine that it knew'],
  },
  'failed leave': {
    files: ['fleet/leaving.ts'],
    what: 'A member without a vote may fail to leave.',
    guarantees: ['If many are stopped at once, some may stop before their turn, and stay in the list of members.'],
  },
  'wrong majority': {
    files: ['invariants/instances.ts'],
    what: 'A wrong majority may blame a healthy instance, and hide the first wrong result of an outvoted one.',
    guarantees: [
      'If most voters are wrong in the same way, they can outvote a right instance, or hide a wrong answer.',
    ],
  },
  'uncompared result': {
    files: ['instances/naming.ts', 'instances/deviation.ts'],
    what: 'Only wrong results that running nodes hold must be named.',
    guarantees: ['An answer is not compared if it was lost, or if its node was killed before the comparison.'],
  },
  'lasting finding': {
    files: ['profile.ts', 'instances/deviation.ts'],
    what: 'No disk loses data beside a wrong instance. Some findings need not end.',
    guarantees: [
      'A repair needs a running member with a right state.',
      'A difference from an absent member stays reported.',
    ],
  },
  'withheld snapshot': {
    files: ['instances/isolation.ts'],
    what: 'A leader that is set aside may send its snapshot.',
    guarantees: ['A leader whose instance is set aside still sends its snapshot if writes cannot continue otherwise.'],
  },
  'read of a lost state': {
    files: ['clients.ts'],
    what: 'A read does not count if its instance has lost its state.',
    guarantees: ['A barrier does not protect against an instance that loses its state afterwards'],
  },
  'skip after removal': {
    files: ['invariants/snapshots.ts', 'invariants/invariants.ts', 'world/application.ts'],
    what: 'The application and the snapshot of a removed node may hold a command that was skipped later.',
    guarantees: ['A skip does not ask a node that has left or was removed'],
  },
  'listener gap': {
    files: ['listeners/gaps.ts', 'listeners/inbox.ts'],
    what: 'A listener may miss what one of these causes has taken from its node. It must be told.',
    guarantees: [
      'A listener can miss commands before its first delivery, while its node is not a member',
      "The same holds when its node's disk is nearly full, is damaged or goes back",
    ],
  },
  'inherited gap': {
    files: ['listeners/gaps.ts'],
    what: 'The same for a snapshot from a node that lacks the next entry for such a cause.',
    guarantees: ['A listener can also miss commands if its node catches up from a node with such a gap in its log.'],
  },
  'foreign position': {
    files: ['world/listener.ts'],
    what: 'A position of another history may pass, unless the node could have recognised it.',
    guarantees: [
      'If the log has already passed that position',
      'the node notices this only by comparing `positionTimestamp` with its own entry there.',
    ],
  },
  'read before the barrier': {
    files: ['clients.ts'],
    what: "A read of a listener's database counts only at the barrier's position or later.",
    guarantees: [
      "if the listener saves its position, and the reader finds at least the barrier's position in the database.",
    ],
  },
  'forgotten delivery': {
    files: ['listeners/operator.ts'],
    what: 'A node that restarts may say `waiting` of a command that its listener has.',
    guarantees: ['a node that was just killed may have forgotten a delivery.'],
  },
  'file not yet back': {
    files: ['member.ts'],
    what: 'A deletion is undone if the process ends before its copy has the name. No file is shortened.',
    guarantees: ['That does not cover a node that is killed before then, a shortened file'],
  },
} satisfies Record<string, Exemption>

export type Excuse = keyof typeof excusedOutcomes

/** No run has these faults, so there is nothing to count. */
export const omittedFaults = {
  'single vote': {
    files: ['world/rot.ts'],
    what: 'Damage spares a metafile with one copy of the vote.',
    guarantees: ['Damage between those two writes can lose the vote.'],
  },
  'other copies': {
    files: ['nemesis.ts', 'world/disk.ts'],
    what: 'No copy of a disk includes memory, and every copy has the files of this release.',
    guarantees: [
      "Both promises exclude snapshots that include the machine's memory",
      'Neither promise covers a disk that goes back to a time before every node ran release 0.8.',
    ],
  },
  'lying sync': {
    files: ['world/disk.ts'],
    what: 'A successful sync is durable.',
    guarantees: ['This needs disks that honour `fsync`.'],
  },
  'wrong clocks': {
    files: ['nemesis.ts'],
    what: 'Only one clock is far off.',
    guarantees: ['A wrong clock, a slow disk or a failing application on one machine stops no other node.'],
  },
  'fast drift': {
    files: ['nemesis.ts'],
    what: 'Clocks drift less with leases or sessions.',
    guarantees: [
      'reads are only correct while the clocks drift less than `MAX_CLOCK_DRIFT_PPM`.',
      'This holds while no clock runs more than 10 % too fast or too slow.',
    ],
  },
  'late command': {
    files: ['world/application.ts'],
    what: 'A command that may be skipped never arrives late.',
    guarantees: ['Skipping a command is safe only if `GET /position` waits for a batch in progress.'],
  },
  'dump before a taken command': {
    files: ['worst-day/settle.ts'],
    what: 'A worst day skips no command that a listener has taken, so every dump that fits must be accepted.',
    guarantees: ['After `skip --no-strict` or `--force`, `--listener-at` can refuse a dump as too old'],
  },
  'skip of a read key': {
    files: ['listeners/operator.ts'],
    what: 'Only commands whose keys are never read are skipped.',
    guarantees: ['`skip --no-strict` leaves the command in the databases that have it.'],
  },
} satisfies Record<string, Exemption>
