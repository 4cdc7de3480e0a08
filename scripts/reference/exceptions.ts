// The last section of docs/reference/limits.md: the rare cases in which a promise of docs/guarantees.md ends.
// test/sim/exemptions.ts quotes these sentences.

const exceptions: Readonly<Record<string, readonly string[]>> = {
  Disks: [
    'The first promise for [a disk that goes back](../guarantees.md#a-disk-that-goes-back) excludes a sole voter, and a cluster of two voters while it adds a third.',
    'It also fails if a former leader was paused while the machine booted, and wakes up believing that it still leads.',
    'The same holds for a candidate that was paused meanwhile, and then wins with votes from before the boot.',
    'A former leader that keeps running steps down in time. For that, a node waits after a boot until its machine has run for two election timeouts.',
    'A data directory that you set back without a boot gets only the second promise. Restarting a container does not count as a boot.',
    'Neither promise covers a disk that goes back to a time before every node ran release 0.8.',
    'A node may not know of the commits of its last second. The second promise does not cover those writes, so they can vanish silently.',
    'A fork is reported only while both sides run and reach each other, and only if it began within the last 100 terms.',
    'After a fork, reads can be stale, and a lock can have two holders. Indexes and fencing tokens can repeat. Jobs and retried writes can take effect again, instances can differ, and a side without a majority stops.',
    'The other nodes refuse an old copy of a disk only if they have seen a newer state of its node.',
    'Like a backup, an old copy of a disk brings erased data back. [Erase it](../operate/erasing.md) again.',
    'A node refuses to start from a damaged log. After an orderly stop, that includes every loss at the end of the log. But after a crash, it may mistake damaged writes of its last second for unfinished ones, and cut them off. It does not notice if those writes are gone without a trace. For a sole voter, this risk ends about a tenth of a second after its last write.',
    'A node saves each vote twice, the second time when its disk is idle. Damage between those two writes can lose the vote.',
    'A node holds only its newest 64 log segments open. If another program deletes an older one, the node notices that, but cannot put it back.',
    'A node puts a deleted file back by copying it. If another program deletes five such copies in a row, the node reports `file-lost`, and completes no write until it tries again within a minute.',
    'A copy of the data directory of a running node can be cut short, because the node shrinks an old snapshot before it lets go of the file. Take a [backup](../operate/backups.md) instead.',
    'A node exits when its disk fails, and may need free space to start.',
    'The log can outgrow its limit while a snapshot is impossible or postponed, or while a listener lacks a command.',
  ],
  Availability: [
    'A new cluster needs every node in `MEMBERS`. It may not start while two machines have the same `NODE_ID`. Jobs and locks work only after one leader has reached all of those nodes.',
    'After a power cut, the election waits for one voter more than a majority, or for 30 seconds (`BOOT_WAIT_MS`).',
    'With early releases of Node.js 24, such as 24.3, a node or a command can fail under `--jitless`, or under a limit on its address space (`ulimit -v`). Use the newest release of Node.js 24.',
    'The cluster does not wait for a node whose link or disk takes entries more slowly than they are written. That node falls behind, and its own clients may get no locks until it has caught up.',
    'A member that has left can return only through a machine that it knew, or one in `JOIN`.',
    'An upgrade does not wait for a member that has left or was removed. If its node still has the earlier release afterwards, it exits.',
    'Members leave one at a time. If many are stopped at once, some may stop before their turn, and stay in the list of members.',
    "The leader's background work, and a node's reaction to a full disk or a changed clock, may wait for the next heartbeat.",
    'Timestamps never go back. After a write while most clocks were ahead, delays, schedules and timers wait until the true time has caught up. They also wait while most clocks are behind. `status` then reports [`time-ahead`](problems.md#time-ahead).',
  ],
  'Reads and writes': [
    'Even on a healthy follower, the first local read after a pause can be a heartbeat old.',
    "With two or three voters, a follower can acknowledge a write before the leader knows that it is committed. The leader's status and local reads can then lack that write. A linearizable read may wait until a follower has saved a write in progress.",
    'In such a cluster, reads can stop with the writes when no follower can save a write. That happens if the leader had noticed no fault before that write. It notices a silent follower within two heartbeats, but a full or hanging disk may show only at a write. So in an idle cluster, even disks that fail hours apart can cause this. Sessions may then lose their locks.',
    'The cluster may forget a long result before its idempotency key. A retry then gets `result-unknown`.',
  ],
  Listeners: [
    "A listener can miss commands before its first delivery, while its node is not a member, and after a restore or a recovery. The same holds when its node's disk is nearly full, is damaged or goes back. It can also miss commands if its node catches up from a node with such a gap in its log.",
    'A listener is told of a gap only together with the next command. In a quiet cluster, it can lack commands without knowing. `APP_WEBHOOK_PROBE` lifts this limit.',
    'A probe cannot tell that an empty database lacks commands from before release 0.7 that have left the log. Barriers then pass.',
    "A read after `GET /v1/barrier?wait=delivered` is linearizable only if the listener saves its position, and the reader finds at least the barrier's position in the database.",
    'A `skip` leaves the command in the databases that have it. `skip --strict` refuses then, but a node that was just killed may have forgotten a delivery.',
    'A node refuses a listener whose position belongs to another history. If the log has already passed that position, the node notices this only by comparing `positionTimestamp` with its own entry there.',
    'After a recovery, a machine that joins may have other commands under the last indexes. Its node notices that only if it gets the kept commands, so let the machines join within a day. Do not copy such a database to the recovered machine.',
    'A listener that saves no timestamp can stop at one of those last indexes although its database is right, also after a later restore that has accepted its dump. `status` then names the positions that need no timestamp.',
    'After a restore, a recovery or an undo, no node notices that an application without a saved position has commands that were lost. That holds for hooks too. Empty the application, or load an earlier copy.',
  ],
  Restores: [
    'A backup of release 0.9 or earlier may record the time of an entry that it lacks. If `restore --until` names exactly that millisecond, it can succeed without the last writes up to that time.',
    '`--listener-at` can refuse a dump as too old although only skipped commands follow it. "If no dump fits" in [the runbook](../operate/listener-databases.md#if-no-dump-fits) then loses nothing. The refusal can occur if a snapshot had replaced the last command of the dump before the skip. To avoid that, run `skip` on a node whose listener is stuck at the command to skip. A dump at position 0 can be refused even then. So can any dump, if release 0.11 has restored the cluster to a point before the skip.',
    'A backup from the first moment of a restored cluster, before its first write, has the time of the restored point. While the directory holds that backup, `restore` can refuse the directory, and can wrongly say that two histories took writes at the same time. Add the `--until` that the refusal lists for the restored cluster.',
    'Several entries can share a millisecond. If the newest log file is missing, and `restore --until` names exactly the millisecond at which the file before it ends, the restore can lack some of them. With an index instead of a time, neither case can occur.',
    'After `cluster restore --backup` on machines that are all new, a repeat goes back again if the directory has gained a later file of the old cluster, and no file of the new one. Its plan says which writes that loses, so read it, and do not repeat with `--yes`.',
  ],
  'The status': [
    'While a machine joins a cluster that already has its maximum of voters, the other nodes may show no problem, although its instance still lacks commands.',
    'A call that times out does not count as failed if the client has shortened the timeout.',
    "An answer with `internal-error` is a bug of raft-sidecar, and may show only in the node's log.",
    'A job that waits for the rate or the turn of its group does not count as late.',
    'With more than 20 members, the problems of a member without a vote take longer to show on the other nodes.',
    'The nodes compare their stores every five minutes, but only with nodes of the same release. That cannot find a bug that all nodes share.',
  ],
  'State machines': [
    'An answer is not compared if it was lost, or if its node was killed before the comparison.',
    'If most voters are wrong in the same way, they can outvote a right instance, or hide a wrong answer.',
    'Without a `digest` hook, a wrong instance and its copy can outvote a right one. With it, you may have to decide until digests confirm the copy, which can need every member.',
    'Removing one side of a difference can end its report. Repair first, and run `raft-sidecar compare` when absent members return.',
    'A repair needs a running member with a right state. A difference from an absent member stays reported.',
    'A leader whose instance is [set aside](../machines/differences.md) still sends its snapshot if writes cannot continue otherwise.',
    'A barrier does not protect against an instance that loses its state afterwards, or that does not report its position.',
    'Skipping a command is safe only if `GET /position` waits for a batch in progress.',
    'A skip does not ask a node that has left or was removed, so its instance may have applied the command.',
  ],
  'Jobs and workflows': [
    'On a nearly full store, the job that `onFailure` adds may lack the data of the failed one.',
    'A worker can still begin steps for 10 seconds after its job is cancelled or passed on. A step that begins in those 10 seconds can overlap a refund by `onFailure` or by another attempt. A step that is in progress when its job is cancelled is not saved, so it runs again if a retry of the parent continues that job.',
    'Code outside steps is stopped only by its signal, and so is a step that has begun. If the node of the worker is frozen or cut off, the signal may abort only when that node returns.',
    'After its wait, a message counts as received once the job saves a step, or its handler returns, throws or waits again. If you cancel the job before that, the message goes to `onUnread`, although the handler may have got it. Without a `version`, it counts as received if you cancel the job during its first run after the wait.',
    'A workflow with a `version` starts no new work until it has repeated its saved steps. This check leaves out the steps after an error that was not saved, and is weaker with goroutines and threads. It also misses a step that was interrupted before its outcome was saved, so a release that forgot to raise its version can pass that step by.',
  ],
  'The order of a group': [
    'A handler that [ignores its timeout](../jobs/failures.md#when-the-handler-hangs) or its cancellation holds up its group for only 10 seconds.',
    'On a [full store](../jobs/backpressure.md#when-the-store-is-full), one job that has already begun may overtake its group, to finish and free its memory. So may its child jobs.',
  ],
  'A full store': [
    'The backlog of a [full store](../jobs/backpressure.md#when-the-store-is-full) drains only if no job grows by more than an eighth of the limit, including its child jobs.',
    'Every handler must return, and every wait must end. One sleeping workflow can hold up others until it wakes.',
    'Keys, failed jobs, kept ids and jobs without a worker must fit within the limit, and the disks must not be full.',
    'Meanwhile, a queue of workflows may start no new job until the earlier ones have ended. A step or a result may also have to wait for room. That work runs again if its worker stops first, loses its session, or must give the slot to another job.',
  ],
  Locks: [
    'Undoing a restore with `reset --undo` lowers the fencing tokens again. [An undo with `cluster recover`](../operate/disasters.md#undo-a-restore) keeps them rising.',
  ],
  'After an erasure': [
    'The results of earlier commands are gone. A repeated request has no second effect, but may get `result-unknown`.',
    'A watch that lacks an earlier change begins again with the current keys.',
    'An application that restarts with an older state brings its deleted data back. If a repair or a disputed snapshot then replaces that state, the node saves it in the data directory. The next erasure names that file.',
    'Machines that have left are not erased, and `snapshot --erase` knows only the last 100 of them.',
    'Earlier commands cannot be redelivered, or sent to a new listener.',
    'The reasons for skips and failed repairs are gone, and so are the answers that `deliveries` quotes.',
    'The audit record loses each filter that has a text, such as that of `cancel --search`.',
  ],
}

export function exceptionsSection(): readonly string[] {
  return [
    '## Exceptions to the guarantees',
    'The [guarantees](../guarantees.md) name their main limits. These are the rarer ones. If you use only commands and listeners, stop before [State machines](#state-machines). From there on, they concern optional features.',
    ...Object.entries(exceptions).flatMap(([title, items]) => [
      `### ${title}`,
      items.map((item) => `- ${item}`).join('\n'),
    ]),
  ]
}
