// What --help prints below the options of the commands for members, tokens and backups.

/** Default of --max-age for backups with --keep. 26 hours leave some slack for a daily timer. */
export const defaultMaxAge = '26h'

export const operatingHelp = {
  whoami: `
Every command takes its token from --token-file or API_TOKEN. The file holds the
token, or the line that \`token\` has printed. Otherwise the command takes the
strongest token that it can read from API_TOKENS_FILE or the systemd service.`,

  members: `
Roles:
  voter    It counts towards the majority, and may become the leader.
  standby  It has all the data, and gets a vote when the cluster needs one.
  joining  It is new, and is still catching up.
  learner  You have run \`demote\` for it. Only \`promote\` gives it a vote.

Under load, the watches and the application of a standby lag by up to 100 ms. On
an unused standby, the first read with consistency=local may be a second old.`,

  voters: `
When a voter has not answered for a minute, a standby takes its vote. If a cluster
of five voters has no standby, it continues with three voters. The leader never
reduces the voters below three.`,

  add: `
To replace a member that still answers, start an empty node with its NODE_ID,
another address and JOIN. Then add it with --force. The old node stops permanently.`,

  audit: `
The log records every action that needs the role operator, changed settings and
schedules, bulk changes, deleted queues, revoked locks and \`resume\`. The role read
can see all entries, including the filters of bulk changes.

The log leaves out changes of single jobs or keys, requests that changed nothing,
the leader's automatic actions, \`restore\` and \`recover\`. A restored cluster has
the audit log of its backup.

An interrupted action failed midway, or its node did not answer for 90 seconds.
Every node also logs each action with "event":"audit". While the cluster has no
majority, only the node that took the action logs it.`,

  snapshot: `
A backup has every write that was acknowledged before it began, unless the node
cannot catch up with a majority within 10 seconds. It is then unconfirmed: it
warns, deletes no backup, and does not count for --max-age. With --keep, its name
is TIME.unconfirmed.snapshot, with the time of its last write, and the exit code
is 0. Otherwise the exit code is 3, and --force writes FILE.unconfirmed instead
of replacing FILE.

A backup with an invalid row is kept as FILE.INDEX.invalid, with exit code 65.
Only \`verify\` finds faults between rows. A node refuses a backup while its hooks
do not work, or while its instance is set aside.

While no commands arrive, backups reuse the application's state from the last
snapshot. Without a file, this command asks the application again.

--with-log and --log-only add files FIRST-LAST.log, which go with the last backup
that needs them, and before any backup when room is short. After a restore, an
undo or an erasure, --log-only takes a whole backup, at most once an hour, and
deletes none. A cluster that began empty never deletes an earlier one's files.

--keep neither counts nor deletes the backups of another cluster, such as the one
before a restore, until that cluster has saved none there for two days. They can
still be deleted for room. Give each cluster its own directory.

You can repeat --erase at any time.

On the file system of the node's data, --keep first deletes the oldest backups
until a fifth of the disk is free, plus the size of two backups. It keeps the
newest two. If a fifth is impossible, a tenth is enough. Otherwise it deletes none
and fails. Another Btrfs subvolume or ZFS dataset counts as another file system,
so give it a quota.`,

  verify: `
This command and \`restore\` load the whole store. If your nodes have MAX_STORE_BYTES
or a heap size in NODE_OPTIONS, give these commands the same variables. For the
application's state, only the checksums are verified.`,

  resume: `
An application that sets \`paused: false\` at startup resumes that queue. Setting a
schedule again does not resume it. Queues and schedules that are not in the backup
run immediately. A resumed schedule follows its rule for missed runs. To skip them
all, first set the schedule with --missed skip.`,

  restore: `
Stop all nodes first. You can copy the backup directories of all machines into
one. With --replace, --until uses the log of this node if that has the point, and
otherwise the directory's. After an interruption, the node does not start until
you repeat the command, or run \`reset --undo\`.

A directory can hold the histories of several clusters, for example after an
earlier restore. The cluster that began last wins. If an earlier one wrote after
that beginning, the command lists them, and --until INDEX chooses.

A log file may be renamed, if its name still contains its two indexes. The command
refuses if a file that is encrypted, or lies one folder down, seems to have later
writes.

Queues and schedules wait for \`resume\`. Then jobs that have finished since the
backup run again, and a job that was running loses one attempt. Schedules treat
their due times since the backup as missed.
Every session ends, and locks are free after about 10 seconds. Watches start over.
Log indexes and fencing tokens continue at higher numbers.`,

  recover: `
Stop this node first, and leave the other survivors running. Never recover from a
node that has left the cluster. Every session ends, as after \`restore\`. If you had
changed the maximum number of voters, set it again.

To undo a restore, a recovery or a reset, stop all nodes. \`reset --list\` shows on
which machine the old files reach furthest. There, give DATA_DIR/old-TIME and
--replace. Fencing tokens keep rising. Queues and schedules begin paused, until
\`resume\`. A second undo from the same directory needs a new --keep-as.

This command loads the whole store, as \`verify\` does. If the store fails at an
entry because of a bug, the command names that entry. --without then leaves it out.
It accepts no other entry, so no acknowledged write is lost that way.`,
} as const
