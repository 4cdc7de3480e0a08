// Every problem that `status` can report. Each comment is the problem's entry in docs/reference/problems.md, so it is
// Markdown, with links from that page. Its first paragraph is the meaning, and the rest is the remedy.
// To add a problem, declare it here, and detect it in node/status/problems/. The metrics and the alerts then show it.

/** The worst ones first. */
export const problemNames = [
  /**
   * The nodes disagree about the log, because a disk went back to an earlier state, such as a snapshot of a virtual
   * machine. Its node then helped to elect a leader that may lack acknowledged writes. The two sides refuse each other,
   * and both keep their data. A side with a majority of the voters still accepts writes.
   *
   * Keep every data directory, and replace no node yet. The node that looks broken may hold the last copy of a write.
   * The sides cannot be merged, so you must choose the side that continues.
   *
   * Run `raft-sidecar why` on every node. It names nodes of the other side, and the first entry that differs, if that
   * is known. `raft-sidecar log dump DIRECTORY --from INDEX` prints a node's entries from there on, unless they were
   * compacted. Use them to choose a side, and to repeat the other side's writes later. The indexes in `status` may be
   * too low on a node without a leader.
   *
   * The problem ends ten seconds after the last refusal. So it also ends if you only stop one side, which brings no
   * write back.
   *
   * ### Keep the majority
   *
   * Check that the majority accepts writes. Then, on each node of the **other** side:
   *
   * 1. Stop the application and the node.
   * 2. Run `raft-sidecar reset`, which keeps the old files.
   * 3. If the application stores its own state, **move that state away too**. It contains commands that the cluster
   *    does not have. For a listener, copy the database from the side that you keep.
   * 4. Start the node with the same `NODE_ID`, start the application, and run `raft-sidecar status --wait 5m`. The node
   *    joins after about a minute. Until then, `status` says "Cannot add".
   *
   * **Also do step 3 on the machine whose disk went back**, unless the application's state went back with the disk.
   * Stop the application there before you move its state.
   * That state may hold commands of both sides. `status` does not name that machine, and cannot see this fault in a
   * listener. If you do not know the machine, compare the databases.
   *
   * ### Keep the other side
   *
   * The cluster then loses everything that the majority has written since the fork. These steps also work when neither
   * side has a majority.
   *
   * 1. On **every** node of the side that you give up, do steps 1 to 3 above. Leave these nodes stopped.
   * 2. [Recover](../operate/disasters.md#recover-from-the-loss-of-a-majority) from a node of the side that you keep,
   *    and wait until it accepts writes. With a listener, follow
   *    [its steps](../operate/listener-databases.md).
   * 3. Start the stopped nodes and their applications. They join the recovered cluster.
   */
  'history-forked',
  /**
   * This node is still joining the cluster, or has been removed from it. The message says which.
   *
   * If the node is joining, wait for the leader to add it. If it was removed, first check on another machine that the
   * cluster accepts writes. Then [let the node join again](../operate/troubleshooting.md#a-node-has-lost-its-data), or
   * leave it stopped.
   */
  'not-a-member',
  /**
   * Two clusters have the same name, usually because old nodes have returned after a restore or a recovery. If both
   * have a majority, the cluster with more voters continues. On a tie, the one that was founded or recovered later
   * continues. The other cluster has no leader and accepts no writes.
   *
   * An interrupted restore, recovery or undo is the exception. The nodes with the earlier data elect no leader, unless
   * their cluster has continued since the restore. Finish the restore, or [undo
   * it](../operate/disasters.md#undo-a-restore).
   *
   * Follow the advice of `status` on each node of the cluster that has stopped. Keep the `old-*` directories that
   * `reset` leaves, because they hold the only copy of that cluster's last writes. If neither cluster has a majority,
   * first start the missing nodes of the one that you need.
   */
  'other-cluster',
  /**
   * A member's certificate or its authority has expired, or is not valid yet. Open connections between nodes keep
   * working, but new ones fail.
   *
   * Restart no node yet, because it could not connect again. Check the clock with `timedatectl`. If the clock is right,
   * [renew the certificates](../operate/security.md#renew-expired-certificates).
   */
  'certificate-expired',
  /**
   * This node knows no leader, or cannot reach it, so writes through this node fail. Usually too few voters reach each
   * other to form a majority. Reads with `consistency=local` still work.
   *
   * Leave the running nodes alone, and bring the others back:
   *
   * 1. Start the nodes that `status` names as unreachable. If that fails, see [A node does not
   *    start](../operate/troubleshooting.md#a-node-does-not-start).
   * 2. If those nodes already run, check the network and the firewall between them.
   * 3. Wait. Writes resume automatically when a majority is back. After a machine has booted, the election may wait for
   *    one more voter, for up to `BOOT_WAIT_MS`.
   *
   * Only if a majority of the voters is gone permanently, [recover from a surviving
   * node](../operate/disasters.md#recover-from-the-loss-of-a-majority). That can lose recent writes.
   *
   * **If the leader changes often**, writes pause during each election. The label `reason` of the metric
   * `raft_sidecar_leader_changes_total` says why it changed. Look for an unreliable network, a stalled disk or an
   * overloaded machine.
   *
   * **If `RaftSidecarClusterDown` fires although the nodes run**, check that Prometheus can reach `STATUS_LISTEN`, and
   * uses the job name `raft-sidecar`.
   */
  'no-leader',
  /**
   * This node was elected leader, but no majority of the voters confirms that it still leads. Writes through it fail.
   *
   * Start the missing voters, or fix the network, as for [`no-leader`](#no-leader).
   */
  'no-quorum',
  /**
   * Another program has shortened a file in the data directory, or has deleted one that the node cannot copy back. The
   * node completes no writes, and would not start again. **Do not stop it before you have read its advice**, because
   * its memory may be the last copy of your data.
   *
   * If the copy has failed on a full disk, free some space. The node then continues within a minute.
   *
   * If the other members still write after a minute, stop this node, run `raft-sidecar reset` there, and start it.
   * Otherwise stop no node. Run `raft-sidecar snapshot FILE` on every member, and
   * [restore](../operate/disasters.md#restore-a-backup) the backup with the highest entry. Commands that no listener
   * and no snapshot has may be lost.
   */
  'file-lost',
  /**
   * The disk of a node is full. A leader with a full disk hands over to a node with free space. If no node can take
   * over, writes that need space get HTTP 507. Reads and deletes still work, and workers can finish jobs while
   * `DISK_RESERVE_BYTES` lasts.
   *
   * Free space, or enlarge the disk. For example, move old backups from `/var/lib/raft-sidecar-backups` to another
   * disk. The node then continues automatically. **Delete nothing in the data directory**, except `old-*` directories
   * whose data you no longer need. Keep the workers running, because they may hold results that they cannot save yet.
   */
  'disk-full',
  /**
   * The disk of a node does not complete its writes. This is critical unless another node leads.
   *
   * Run `journalctl -k -n 20` on that machine to see the disk's errors. If the disk is broken and the cluster accepts
   * writes, [replace the machine](../operate/members.md#replace-a-machine).
   */
  'disk-stalled',
  /**
   * One instance of your application differs from the majority, so it has stopped serving and is not ready. Its node
   * refuses commands, barriers and backups with the code `set-aside`, and hands over leadership. The instance still
   * receives all commands. Its node still votes, and serves jobs, keys and locks.
   *
   * Restart nothing yet. A restarted instance rebuilds its state from the log, and loses the state that its clients
   * have seen.
   *
   * 1. Save the output of `raft-sidecar why`. It shows the first command that differs, and each instance's answer.
   * 2. Decide which state is right. The majority can be wrong, for example if most instances run a changed rule without
   *    a new version.
   * 3. If the majority is right, run `raft-sidecar repair NODE`. Otherwise run `raft-sidecar repair NODE --from BEST`
   *    for each wrong instance.
   * 4. Look for changes that only the repaired instance had. Its old state is in the file `replaced-state-INDEX` in its
   *    node's data directory.
   * 5. Deploy a fix. The usual causes are a changed rule, a clock, a random number, or a database that was edited by
   *    hand.
   * 6. Run `raft-sidecar compare`, and take a new backup.
   *
   * An instance that was restored from a snapshot of the differing one is a **copy**. It inherits the problem, and does
   * not count towards a majority of the instances until that problem ends. Repair the source and each copy.
   *
   * `status --wait` times out on a node whose instance is set aside. `status --safe-to-stop` says no on the node with
   * the last instance that works. See also [Instances that differ](../machines/differences.md).
   */
  'instance-set-aside',
  /**
   * A restarted instance of your application answered an old command differently than before. Probably a rule has
   * changed without a new version. The instance gets no more commands and is not ready, so a rolling deployment halts
   * there. Calls through it still take effect, but get no result.
   *
   * Restart no other instance with this code, because each would stop too. `raft-sidecar why` shows the earlier answer
   * and the new one. Restart the stopped instance with the earlier code. If its state is in a database, then also run
   * `raft-sidecar repair NODE`.
   *
   * Run `raft-sidecar repair --accept` only if nothing but the wording of results has changed. **Do not accept a
   * changed rule.** It would decide acknowledged commands again, and could drop a confirmed booking.
   */
  'replay-differs',
  /**
   * An instance of your application does not know the version of the rules that the cluster uses. It gets no commands,
   * and is not ready.
   *
   * [Deploy](../machines/deploying.md) a release with that version or a later one there. The version of a cluster never
   * falls.
   */
  'application-outdated',
  /**
   * Your application rejects a command, so delivery stops before that command. Every instance with the same code stops
   * there. The nodes keep all later commands.
   *
   * Read the reason in the message, and deploy a fix. If the reason says that the release lacks an upgrade, deploy a
   * release that has it, and do not skip the command.
   *
   * As a last resort, `raft-sidecar skip INDEX` drops the command on every node. **A skip cannot be undone.** If you
   * had to add `--force`, repair the instances that the answer names.
   */
  'command-rejected',
  /**
   * The node cannot deliver commands to your application's hooks, for example because the application is down. The node
   * keeps the commands, and delivers them when the application answers again.
   *
   * Read the application's log, and start or fix the application. If it has never had hooks, remove `APP_URL`, which
   * jobs, locks and keys do not need.
   *
   * "Delivery stops at command INDEX" names the command that failed. The node cannot know whether that command is the
   * cause. If the application's log shows that it is, continue as for [`command-rejected`](#command-rejected).
   *
   * If the message shows a failed restore, the snapshot may be unreadable, for example because a warning was printed
   * before the state. Fix the snapshot hook, and run `raft-sidecar repair NODE`, which also replaces that node's
   * snapshot.
   */
  'application-blocked',
  /**
   * Your application has not answered a hook for five seconds, or answers so late that proposals time out.
   *
   * Read the application's log. Requests that wait for their proposals may occupy all its workers, so that none is left
   * for the hooks. Then give the hooks their own pool of workers, or propose with `wait=committed`. If the message
   * names a command, see [`application-blocked`](#application-blocked).
   */
  'application-hung',
  /**
   * The node is still applying its log to its store, usually after a start. It is not ready yet.
   *
   * Wait with `raft-sidecar status --wait`.
   */
  'store-loading',
  /**
   * The node is still getting data from the cluster, or connecting to the other voters. It is not ready yet.
   *
   * Wait with `raft-sidecar status --wait`, and stop no other node meanwhile. If an address has changed, a name server
   * may still have the old one.
   */
  'catching-up',
  /**
   * One node's jobs or keys differ from those of the others, because of a bug or faulty memory. Writes continue, but
   * that node may give wrong answers.
   *
   * Follow `raft-sidecar why`, which says whether and how to replace the node. Replace one node at a time, and none
   * unless a majority of the stores agree. Keep the old directories, and report the bug.
   *
   * Never restore a backup that the faulty node took after the difference began. The problem also ends when the data
   * that differs is deleted, so read the nodes' logs even then.
   */
  'stores-differ',
  /**
   * Instances of your application differ, and no majority of them agrees. You also get this problem if half of the
   * running instances would have to be set aside. All instances still serve, so clients may get wrong answers.
   *
   * Restart nothing yet, and save the output of `raft-sidecar why`. Choose the instance with the best state, and run
   * `raft-sidecar repair NODE --from BEST` for each other one. Then continue with step 4 of
   * [`instance-set-aside`](#instance-set-aside). A recent backup may hold the wrong state.
   *
   * The problem also ends when the states are equal again. The log of any node then still names the command that
   * differed.
   */
  'instances-differ',
  /**
   * The store has reached `MAX_STORE_BYTES`. New jobs and keys get HTTP 507, and schedules add no jobs. Workers,
   * deletes and your application's commands continue. Jobs that have begun may use a reserve of another quarter of the
   * limit. The problem becomes critical when that reserve is used up too.
   *
   * Keep the workers running. They may hold results that they cannot save yet, and those jobs would run again.
   *
   * Run `raft-sidecar why` to see what takes the room. Start more workers only if it asks for them. The fastest remedy
   * is to [raise `MAX_STORE_BYTES`](../operate/production.md#memory) on every node. You can restart one node after the
   * other while the store is full.
   *
   * `why` may also name data that you could delete. Deleting is permanent, so read what you would lose, and [take a
   * backup](../operate/backups.md) first.
   *
   * If the backlog does not drain, look for these causes:
   *
   * - **A queue shows `NO ROOM`, although workers are free.** It starts no new job until the workflows that have begun
   *   have made room. One job may go first, and the dashboard names it on the page of each job that waits. If it sleeps
   *   for days, raise the limit.
   * - **Results of child jobs fill the store.** They stay until their parent is done or cancelled.
   * - **Jobs of `onFailure` or `onUnread` wait.** Their source queue may start no job until a worker takes them.
   * - **A few jobs are very large.** Put files into object storage, and give each job a reference.
   * - **Keys, failed jobs, kept ids or jobs without a worker fill the store.** The running workers do not free these.
   * - **Results fill the store.** They stay as long as `keep` says, or a `keepResults` above an hour.
   *
   * While the store is full, a job's history may lack attempts. To prevent a full store, [limit your
   * queues](../jobs/backpressure.md).
   */
  'store-full',
  /**
   * Most calls of one kind have failed on a node for ten seconds, and no other problem explains it. The node stays
   * ready.
   *
   * Begin with the last error, which the message quotes.
   *
   * - **Webhook deliveries fail.** The application may apply the commands, but give unusable answers. For example, PHP
   *   prints a warning before the JSON.
   * - **Only commands or barriers time out.** The application answers, but too slowly.
   * - **Writes through one follower time out.** Its connection to the leader is slow, or loses large packets.
   *
   * The warning ends after ten seconds of successful calls, or within a minute if no calls follow. A restart of the
   * node does not end it.
   */
  'calls-failing',
  /**
   * A bug in raft-sidecar breaks a part that only watches: a part of the status, the metrics or the logging. The node
   * continues, and its data is not affected. A broken part of the status is empty, so other problems may be missing.
   * `status` then exits with 1, except with `--wait`, so that you can deploy a fix. `/readyz` and `--safe-to-stop` say
   * no only if they need that part.
   *
   * Report the bug, with the lines `part-broken` from the node's log. They hold the stack. If the report to the other
   * members is broken, those members get none, and may blame the connection.
   *
   * The warning ends when the part works again, but at least five seconds after its last failure.
   */
  'part-broken',
  /**
   * A member is down, or two members cannot reach each other. Writes continue while a majority of the voters runs.
   * `status` says how many more failures the cluster survives.
   *
   * Leave the other nodes running. On the member's machine, run `systemctl status 'raft-sidecar@*'`.
   *
   * - **The node is stopped.** Start it. If that fails, see [A node does not
   *   start](../operate/troubleshooting.md#a-node-does-not-start).
   * - **The node runs.** Check that the firewall allows connections in both directions.
   * - **A host name does not resolve.** Fix the name server, or add the name to `/etc/hosts`. While the name server is
   *   down, a node dials the last address that it knows.
   * - **Machines have new addresses.** Correct `address` in `cluster.yaml`, and apply it. Without that file, correct
   *   `MEMBERS` on every node, and restart one node after the other. Host names save you this work.
   * - **The machine is gone.** [Replace it](../operate/members.md#replace-a-machine).
   *
   * If `RaftSidecarDown` fires after an autoscaler has removed a machine, make your service discovery drop such
   * machines within five minutes.
   */
  'member-unreachable',
  /**
   * The cluster has fewer than three members, and `MEMBERS` names a machine that is not one of them. This is usual
   * after a restore or a recovery, until the other machines have joined.
   *
   * Start the missing nodes. If one still has the earlier data, [let it join
   * again](../operate/troubleshooting.md#a-node-has-lost-its-data). If you no longer need a machine, [remove
   * it](../operate/members.md#remove-a-machine).
   */
  'members-missing',
  /**
   * Two members reach each other, but refuse the connection. The message gives the reason, such as a different
   * [secret](../operate/security.md).
   *
   * Correct what the message names. For more detail, run `journalctl -u 'raft-sidecar@*' -p warning` on both machines.
   */
  'member-refused',
  /**
   * A node keeps restarting. Its former clients still have their sessions, with any jobs and locks.
   *
   * Run `journalctl -u 'raft-sidecar@*'` on its machine to see why. If you stop that node, the others free the jobs and
   * locks.
   */
  'member-restarting',
  /**
   * Two machines run a node with the same name, for example because a clone of a machine was booted. The cluster
   * refuses the second one.
   *
   * Stop the node on the second machine, whose address is in the message. Keep both data directories.
   */
  'name-shared',
  /**
   * A member's certificate or its authority expires within 30 days.
   *
   * [Renew the certificates](../operate/security.md#renew-certificates). If the warning stays, the node's log says why
   * it cannot use the new files.
   */
  'certificate-expiring',
  /**
   * The disk of a node has little space left. The alert `RaftSidecarDiskFillsUp` can come earlier, because it predicts
   * the next four hours.
   *
   * Run `df -h`, and free space outside the data directory, as for [`disk-full`](#disk-full). Check whether `status`
   * also reports [`log-grows`](#log-grows).
   */
  'disk-nearly-full',
  /**
   * Another program has deleted or replaced a file in the data directory, and the node has put it back. Nothing is
   * lost, but a node that is killed before it notices would lose the whole file.
   *
   * Find that program, such as a cleaning script or logrotate, and keep it out of the data directory. The warning ends
   * after a day, or when the node restarts.
   */
  'file-put-back',
  /**
   * The store takes more than half of this node's heap. A node that catches up from a snapshot holds two stores for a
   * moment, and could run out of memory.
   *
   * Give the node [a larger heap](#heap-small). Or make room as for [`store-full`](#store-full), and lower
   * `MAX_STORE_BYTES`.
   */
  'memory-low',
  /**
   * The store has reached 90% of `MAX_STORE_BYTES`. When it is full, new jobs and keys are refused.
   *
   * Run `raft-sidecar why` to see what takes the room. Let workers clear the backlog, or raise the limit, as for
   * [`store-full`](#store-full).
   */
  'store-nearly-full',
  /**
   * A repair is in progress: one instance of your application is getting the state of another. A repair fails if it
   * takes more than 15 minutes.
   *
   * Wait. If this lasts, run `raft-sidecar why` on the node under repair, and `raft-sidecar snapshot` on the source. To
   * choose another source, repeat the repair with `--from`.
   */
  'repair-pending',
  /**
   * Instances of your application may have different states. This is only a warning, and nothing stops.
   *
   * The message names one of three cases:
   *
   * - **Results differ, and the application is not `deterministic`.** If they differ on purpose, set
   *   `COMPARE_APPLICATIONS=false`. Otherwise fix the application, and run `raft-sidecar repair NODE`.
   * - **A replay gave another digest than before.** Restart the instance with the earlier code, and repair it if the
   *   warning stays. If the new state is right, run `raft-sidecar repair --accept` once all instances run the same
   *   code.
   * - **An instance has applied a command that was skipped.** Its results are no longer compared. Repair it with
   *   `--from` and a node that has skipped the command. If the command changed nothing, run `raft-sidecar repair NODE
   *   --accept`.
   */
  'results-differ',
  /**
   * Your application describes itself wrongly in the answer of a hook.
   *
   * Correct what the message names. [The protocol](../webhooks/protocol.md) describes the answers.
   */
  'machine-invalid',
  /**
   * A new release of your application cannot take over the state. Its upgrade has failed on a copy of the state, it
   * lacks the command of a pending timer, or it needs a new `version` for atomic commands. The real state is unchanged,
   * and the node is not ready.
   *
   * Halt the deployment, and deploy the old release or a corrected one. If a command corrects the data instead, the
   * instance tries again automatically.
   */
  'machine-rehearsal-failed',
  /**
   * Jobs that your state machine has added have not reached their queue for 20 seconds. They wait in the machine's
   * outbox.
   *
   * If an instance differs, [repair it](#instance-set-aside) first. If the warning stays, follow its message, which
   * names the cause.
   */
  'outbox-stuck',
  /**
   * This node has stopped comparing its application's results, because of a bug. Commands are still delivered.
   *
   * Report the error in the node's log, and restart the node.
   */
  'comparison-failed',
  /**
   * A listener fails or does not answer, so it gets no further commands. Writes still succeed, and
   * [the log keeps the commands](../webhooks/listeners.md#missed-commands). The problem is critical if the listener is
   * [stuck](../webhooks/listeners.md#a-stuck-listener), because barriers and calls with `wait=delivered` then fail.
   *
   * First check that the listener's process runs and does not hang. Then run `raft-sidecar deliveries` on that machine
   * to see the requests and the answers, and fix the listener. If requests time out under load, give the listener's
   * route its own threads and database connections.
   *
   * If only the [probes](../webhooks/listeners.md#the-probe) fail, commands still arrive. Let the listener accept a
   * request without commands, or set `APP_WEBHOOK_PROBE=false`.
   *
   * If one command fails on every machine, `status` names it. As a last resort, `raft-sidecar skip INDEX` drops that
   * command. `status` offers that only if the listener is known to have seen it. **A skip cannot be undone.**
   *
   * Delivery also stops if the log no longer has the commands after the listener's saved position. Move its database
   * away, and copy the database of a working instance while this node runs. An earlier copy may be too old. Then start
   * the listener, and delivery continues from the position in that copy.
   *
   * After a restore or a recovery, follow
   * [the steps for listeners](../operate/listener-databases.md).
   */
  'listener-failing',
  /**
   * A listener has missed commands, which left the log before they were delivered. A listener's first delivery does not
   * cause this warning.
   *
   * Rebuild what the listener derives from the commands, such as its cache. The warning ends after a day.
   * A listener that saves its position stops instead. Give it a working instance's database, which ends the warning.
   */
  'listener-missed',
  /**
   * A lost member with a listener has left the list of members. The log no longer keeps commands for that listener, so
   * it can miss some.
   *
   * If you still need the member, start it. Otherwise run `raft-sidecar remove NODE`, or wait a day for the warning to
   * end.
   */
  'listener-departed',
  /**
   * A listener is at least ten seconds behind, or has not caught up since its node started. Meanwhile the log grows on
   * every node. The problem is critical if the listener is [stuck](../webhooks/listeners.md#a-stuck-listener).
   *
   * After a restart, wait. Otherwise the listener is slower than your proposals. Let it handle each batch in one
   * transaction.
   */
  'listener-behind',
  /**
   * Your application is at least ten seconds behind, or has not caught up since its node started.
   *
   * After a restart, wait with `raft-sidecar status --wait`. Otherwise make the `apply` hook faster, or propose fewer
   * commands. If the message names a command at which delivery stops, see
   * [`application-blocked`](#application-blocked).
   */
  'application-behind',
  /**
   * A new release of your application is trying its upgrade on a copy of the state. The node is not ready until that
   * has passed.
   *
   * Wait with `raft-sidecar status --wait` before you deploy to the next machine.
   */
  'machine-rehearsing',
  /**
   * The log of a member does not keep up with the leader's. The fastest majority sets the speed, so one slow member is
   * not urgent. While the cluster has fewer voters than its maximum, a member that is still joining counts as
   * behind too.
   *
   * Run `raft-sidecar why` on that member's machine, and check its disk and its network.
   */
  'member-behind',
  /**
   * This node cannot use its [token file](../operate/security.md#tokens), for example because the file is invalid or
   * empty. The node keeps its previous tokens, but would not start again.
   *
   * Correct the file before the node restarts. The message names the fault, and `raft-sidecar tokens FILE` checks the
   * file.
   */
  'token-file-unusable',
  /**
   * This node cannot use the new files with its [certificate or secret](../operate/security.md#renew-certificates), and
   * keeps the previous ones. Or it reaches no member, and its own `TLS_CA` refuses its certificate.
   *
   * Correct the files before the node restarts. The message names the fault. A certificate must be valid for both
   * servers and clients.
   */
  'credentials-unusable',
  /**
   * Queues or schedules are still paused after a restore. Jobs that finished after the backup run again when you
   * resume their queues.
   *
   * Run `raft-sidecar resume`, which only lists what is paused. If workflows wait for messages, follow the steps below
   * before you cancel anything. Otherwise cancel the jobs that [must not run
   * again](../operate/disasters.md#decide-what-runs-again), and run `raft-sidecar resume --all`.
   *
   * - An application that sets `paused: false` at startup resumes that queue. Setting a schedule again does not resume
   *   it.
   * - Queues and schedules that are not in the backup run immediately.
   * - A resumed schedule follows its rule for missed runs. To skip them all, first set the schedule with `--missed
   *   skip`.
   *
   * ### Workflows that wait for messages
   *
   * The messages that came after the backup are lost, and their waits are open again. **A workflow can then take
   * another path than before**, and refund an order that it has already shipped. The cluster no longer knows what
   * happened, so you need your own records.
   *
   * **Before you start the nodes, make your webhook's route look into those records.** It must answer a message that it
   * has seen before with success, and do nothing else. Otherwise a repeated webhook could be refunded twice, or ship an
   * order that you have refunded.
   *
   * Then restore, and follow these steps:
   *
   * 1. Make sure that the queues of your refunds are paused, such as `raft-sidecar.unread` or the one that
   *    `onUnread` names. The restore has paused those that `raft-sidecar resume` lists. Pause the others yourself.
   * 2. The workflows that you added after the backup are gone. Add them all again with the same ids, also the finished
   *    ones.
   * 3. Send every lost message again, in the original order, with `raft-sidecar send QUEUE ID NAME VALUE`. Include the
   *    workflows that have finished since the backup. Leave out a message that was `late` the first time.
   * 4. Cancel each workflow that was cancelled since the backup, or has taken a final step, such as shipping or a
   *    refund. For one that is `failed` in the backup, see below.
   * 5. List the jobs of unread messages, with `raft-sidecar jobs QUEUE --state waiting --json`. Cancel those for
   *    messages that your records show as received or already refunded. Keep the others, because their refunds are
   *    still owed.
   * 6. Check the jobs that your route adds for `late` messages. Cancel those that have run since the backup. Add again
   *    those that were lost before they ran.
   * 7. Run `raft-sidecar resume`. It lists the waits whose deadlines have passed, which will time out. Then resume the
   *    queues.
   *
   * A workflow may be `failed` in the backup, although you have retried it since and it has ended. **Leave it failed,
   * also after you resume its queue.** Cancelling would delete it and free its id, and `retry --all` would run it
   * again. Refund its unread messages yourself, if that is still owed. You may delete it once nothing can add its id
   * again or send it a message, such as a repeated webhook. Deleting it adds a job for each, so pause their queue
   * first, and cancel those that you have refunded.
   *
   * An open workflow now finds all its messages at once. So it may see a cancellation at an earlier step than before.
   *
   * While the restore keeps a queue paused, a wait accepts its message even if its deadline has passed. So do not pause
   * such a queue yourself, which would make it an ordinary paused queue.
   */
  'paused-by-restore',
  /**
   * Jobs wait in a queue that has no workers, or whose workers do not answer.
   *
   * Start the workers. If they already run, look in their logs for handlers that hang. `raft-sidecar sessions` lists
   * the connected workers.
   */
  'queue-without-workers',
  /**
   * Jobs wait in a queue that is paused.
   *
   * Find out why it was paused, and then run `raft-sidecar queue QUEUE --resume`. After a restore, follow
   * [`paused-by-restore`](#paused-by-restore) instead.
   */
  'queue-paused',
  /**
   * A queue has reached its `maxWaiting` or `maxBytes`, and refuses new jobs. Follow-up jobs and children are still
   * added.
   *
   * Start more workers, or [raise the queue's limit](../jobs/backpressure.md). If the queue shows `NO ROOM`, see
   * [`store-full`](#store-full).
   */
  'queue-full',
  /**
   * A job keeps the later jobs of its [group](../jobs/order-and-limits.md) waiting, because it has failed an attempt
   * and will be retried.
   *
   * Read its error with `raft-sidecar jobs QUEUE --state delayed`, and fix the cause. `raft-sidecar run-now QUEUE ID`
   * then retries it immediately.
   */
  'group-blocked',
  /**
   * A workflow's saved steps do not fit its handler, or the handler makes a wrong call, such as a mistyped duration. Or
   * the workflow has found no worker of its version for five minutes. A held job tries again every 30 seconds, without
   * using an attempt.
   *
   * Run `raft-sidecar jobs QUEUE --held` to see why the job is held. It continues automatically when you have removed
   * the cause:
   *
   * - **The handler has changed, or makes a wrong call.** Deploy a corrected release with a [higher
   *   version](../workflows/steps.md). Some jobs may have taken the new path meanwhile, and `saved` from the handler's
   *   second argument tells which.
   * - **The job is newer than the workers.** Start a worker with the job's version.
   * - **The list of children has changed.** Make that list from the job's data, or from the result of a step. If you
   *   have changed the children's data on purpose, raise the version.
   * - **You changed the job's data, and kept its steps.** Put the old data back. Or start the workflow over, which
   *   repeats its steps with all their effects.
   */
  'jobs-held',
  /**
   * Workflows have ended without reading messages that they had accepted, such as a payment for a cancelled order. Each
   * [unread message](../workflows/waiting.md#unread-messages) waits as a job in the queue `raft-sidecar.unread`, which
   * has no worker.
   *
   * Read them with `raft-sidecar jobs raft-sidecar.unread --json`. Settle each one, for example by a refund, before you
   * cancel its job. A worker for that queue can do so automatically.
   *
   * To keep the messages without this warning, pause that queue.
   */
  'messages-unread',
  /**
   * Jobs have waited in a queue for over a minute. `status` names the cause, at the latest after 75 seconds. The alert
   * `RaftSidecarQueueStuck` also covers [`queue-without-workers`](#queue-without-workers),
   * [`queue-paused`](#queue-paused) and [`group-blocked`](#group-blocked).
   *
   * Follow the advice of `raft-sidecar why`. These are the usual causes:
   *
   * - **All workers are busy.** Start more, or look for jobs that hang with `raft-sidecar jobs QUEUE --state running`.
   * - **A limit on concurrency or rate is reached.** `raft-sidecar queue QUEUE` shows the limits.
   * - **An earlier job of the group, or with the same unique key, has not ended.** Look at a waiting job with
   *   `raft-sidecar job QUEUE ID`.
   * - **A job waits for its children.** Run `raft-sidecar job QUEUE ID --children`.
   * - **The store has no room.** See [`store-full`](#store-full).
   *
   * Intended waits never count as stuck. A job may wait for its group's fair turn or `groupRate`, or for a sleeping job
   * that holds its unique key. A workflow may sleep or wait for a message for days.
   */
  'queue-behind',
  /**
   * The time of the log is more than a minute ahead of the clocks, usually because most clocks were ahead during a
   * write. Timestamps never go back. So delayed jobs, retries, schedules and timers wait until the true time has caught
   * up.
   *
   * Check the clocks with `timedatectl` on every member. If they are right, wait, which loses nothing. If the wait is
   * too long, you can [restore](../operate/disasters.md#restore-a-backup) a backup from before the jump. **That loses
   * all later writes**, so keep the old directories.
   */
  'time-ahead',
  /**
   * A schedule is more than a minute late in adding its job.
   *
   * If its queue or the store is full, see [`queue-full`](#queue-full) or [`store-full`](#store-full). Otherwise check
   * the load of the leader, which runs the schedules, and run `raft-sidecar why` there.
   */
  'schedule-overdue',
  /**
   * A [schedule](../jobs/schedules.md) has skipped runs that were more than a minute late.
   *
   * Add the jobs that you still need. Look for an outage, a full store or an overloaded leader at that time. The
   * warning ends after an hour.
   */
  'schedule-skipped',
  /**
   * This node cannot read a schedule, for example because it does not know the time zone. The schedule does not run
   * while this node leads.
   *
   * Change the schedule, or upgrade Node.js on this machine for newer time zones.
   */
  'schedule-unreadable',
  /**
   * A schedule from before release 0.5 has an ambiguous cron expression or time zone. It runs as before, but perhaps
   * not when its author meant. You can still set it with the same timing.
   *
   * Check its due times with `raft-sidecar schedules`. To end the warning, set it again in the form that the message
   * gives.
   */
  'schedule-ambiguous',
  /**
   * A [limit](limits.md), such as the number of queues or sessions, is used up. Calls that need more of it fail.
   *
   * Run `raft-sidecar why`, which names the limit and its remedy. Deleting a queue also deletes its jobs, so look into
   * the queue first.
   */
  'limit-reached',
  /**
   * Nine tenths of a [limit](limits.md), such as the number of queues or sessions, are in use.
   *
   * Run `raft-sidecar why`, which names the limit and its remedy. Some limits apply to each node, so run it on the node
   * that the alert names.
   */
  'limit-near',
  /**
   * This node's heap is too small for `MAX_STORE_BYTES`. The node runs, but may crash before the store is full.
   *
   * With the deb, the archive or the image, the heap follows the node's own `MAX_STORE_BYTES`. So give the node the
   * leader's value and enough memory, remove any `--max-old-space-size`, and restart it. Or lower the limit on every
   * node, but not below the size of the store.
   *
   * With the npm package, set the heap to the size that the message gives. Under systemd, run `raft-sidecar-install
   * NAME NODE_OPTIONS=--max-old-space-size=SIZE` on one machine after the other.
   */
  'heap-small',
  /**
   * Idempotency keys are kept for less than an hour instead of 24 hours, because so many arrive. A request that is
   * repeated later takes effect again. When the time falls to one minute, new keys are refused.
   *
   * Raise `MAX_IDEMPOTENCY_KEYS` on every member. These keys need memory in addition to the store.
   */
  'key-window-short',
  /**
   * The disk of a node takes more than 100 ms to make a write durable. The fastest majority sets the speed, so one slow
   * node is not urgent.
   *
   * Run `iotop -o` to see which programs use the disk, or give the node a faster disk.
   */
  'disk-slow',
  /**
   * The clock of a member differs from the majority's by more than five seconds.
   *
   * Run `timedatectl` on that machine, and synchronize its clock, for example with NTP. With only two voters, check
   * both machines, because no majority shows which clock is right.
   */
  'clock-wrong',
  /**
   * The node cannot shorten its log, so the disk will fill up. Either it cannot take a snapshot, or it keeps commands
   * for a listener that lacks them.
   *
   * Run `raft-sidecar why` to see which. Fix what prevents the snapshot, and try again with `raft-sidecar snapshot`. If
   * an absent member holds the log, start that member, or remove it if it is gone permanently. Never delete files of
   * the log.
   */
  'log-grows',
  /**
   * Your application lacks a hook, does not prove that its snapshots are whole, or rate-limits `APP_HEALTH`.
   *
   * Do what the message says. See [Hooks](../webhooks/hooks.md) and [the protocol](../webhooks/protocol.md).
   */
  'application-incomplete',
  /**
   * This cluster began without data, but its backup directory has backups of an earlier cluster. Usually, all volumes
   * were lost. The cluster works, and deletes none of those backups.
   *
   * To get the earlier data back, [restore](../operate/disasters.md#restore-a-backup) from that directory. The restore
   * first refuses, and names the last entry of the earlier cluster. Repeat it with `--until` and that entry. **This
   * loses all writes to the present cluster**, so take a backup of it first.
   *
   * To keep the present cluster, move all files of that directory into a subdirectory. Do so on each machine that has
   * such backups, and take a regular backup there. If the backups now go through another node, or lack the state of
   * your application, the warning ends only after `--max-age`.
   */
  'began-empty',
  /**
   * No machine has saved a backup within `--max-age`, which is three hours under systemd. The cluster begins to expect
   * backups with the first `snapshot` that has `--keep` or `--max-age`.
   *
   * Run `systemctl status raft-sidecar-backup@NAME`, or check your own timer. Fix the cause, and start that service
   * again.
   *
   * A restored cluster knows only earlier backups, so the warning lasts until the next one. A download with `GET
   * /v1/snapshot` or `openBackup()` does not count as a backup. When the file is safe, report it with `POST
   * /v1/backups` or `reportBackup()`.
   */
  'backup-overdue',
  /**
   * A machine's last regular backup has failed, or its last copy to another machine. The cluster still works.
   *
   * The message has the cause. For the whole output, run `systemctl status raft-sidecar-backup@NAME` on that machine.
   * Fix the cause, and start that service again.
   *
   * The warning of a backup ends with that machine's next whole backup, and the warning of a copy with its next good
   * copy. Both also end after `--max-age`.
   */
  'backup-failed',
  /**
   * The disk of this node was nearly full, so the node has removed the log after the newest backup. You can still
   * restore a backup. But `restore --until` needs the log of another node.
   *
   * Free a fifth of the disk, or enlarge it. Then run `systemctl start raft-sidecar-backup@NAME`, or your own command.
   * The warning ends with the next regular backup.
   */
  'past-log-removed',
  /**
   * A timer of your state machine has thrown an error, and will not run again.
   *
   * Fix the command that the message names, and call it for the work that is missing. The warning ends a day after the
   * last error, or when all instances have restarted from later snapshots.
   */
  'machine-timer-failed',
  /**
   * A queue has deleted its oldest failed jobs, because it had more than `maxFailed`.
   *
   * Fix the cause of the failures. To keep more failed jobs, run `raft-sidecar queue QUEUE --max-failed COUNT`, where
   * `none` keeps all. The warning ends a day after the last deletion.
   */
  'failed-jobs-dropped',
  /**
   * A queue has [failed jobs](../jobs/failures.md), which are not retried automatically. The warning lasts until you
   * retry or delete them. A child whose parent is done or cancelled does not count.
   *
   * Read their errors with `raft-sidecar jobs QUEUE --state failed`. Fix the cause, and run `raft-sidecar retry QUEUE
   * --all`. For a child job whose parent has failed, run that command for the parent's queue.
   *
   * **After a restore, check your own records first.** A job that is failed in the backup may have succeeded since.
   * Retry only the others, with `raft-sidecar retry QUEUE ID`.
   */
  'jobs-failed',
  /**
   * A job or one of its steps keeps failing, and is still being retried.
   *
   * Read its error with `raft-sidecar jobs QUEUE --state delayed`, and fix the cause. `raft-sidecar run-now QUEUE ID`
   * then retries it immediately.
   */
  'jobs-failing',
  /**
   * The members run different releases of raft-sidecar. This is normal during an upgrade.
   *
   * [Upgrade](../operate/upgrading.md) the older members, one at a time.
   */
  'versions-differ',
  /**
   * The cluster version cannot rise, because a member runs an older release or cannot be reached.
   *
   * Start or [upgrade](../operate/upgrading.md) the members that the message names. If the problem is critical, this
   * node accepts no writes: [stop all nodes and upgrade](../operate/upgrading.md#stop-all-nodes-and-upgrade).
   */
  'upgrade-pending',
  /**
   * A new version of your application's rules has not taken effect, because some members are not ready for it. Calls
   * that need the new version wait, and then fail with `upgrade-pending`. This problem raises no alert.
   *
   * Finish the [deployment](../machines/deploying.md) on the members that the message names, unless it reports a failed
   * rehearsal. Start stopped applications and machines. Remove a member only if it will not return.
   */
  'application-upgrade-pending',
  /**
   * A setting that should be equal differs between the members, or only some members have a `ZONE`.
   *
   * Correct the setting that the message names, and restart one member at a time.
   */
  'settings-differ',
  /**
   * The named members have `PEER_INSECURE=true`, so they accept peers without TLS, even if they have a secret or
   * certificates. Any program that reaches their peer port can read and change all data. A node that listens only on
   * loopback and has no credentials causes no warning.
   *
   * First give every node [a secret or certificates](../operate/security.md). Then remove the setting, and restart one
   * node after the other. With the installer alone, give it `PEER_INSECURE=false`.
   */
  'insecure-peers',
  /**
   * A member without a vote has not answered for a minute. This is normal with autoscaling, and raises no alert.
   *
   * If you still need the member, start it, and it returns automatically. If it is gone permanently, [remove
   * it](../operate/members.md#remove-a-machine). A lost member also leaves the list after a day, unless it has
   * `MEMBERS` and lacks `LEAVE_ON_STOP`.
   */
  'member-lost',
  /**
   * The node was told to stop, and may be waiting for its [workers](../jobs/workers.md) to finish their jobs. It fails
   * `/readyz`, so that load balancers send new requests elsewhere. It still answers requests, and `/livez` passes until
   * it closes its ports.
   *
   * Wait for the node to exit.
   */
  'stopping',
] as const
export type ProblemName = (typeof problemNames)[number]

/** Names the entry of a problem in the manual, as a path from the root of the package. */
export function manualEntry(name: ProblemName): string {
  return `docs/reference/problems.md#${name}`
}
