// Exit codes for scripts, which --help prints. Commands that work on a data directory (`run`, `log`, `restore`,
// `recover`) also use the codes in server/base/errors.ts.

export const cliExitCodes = {
  ok: 0,
  /** The sidecar refused the request, and nothing was changed. */
  refused: 1,
  usage: 2,
  unknownOutcome: 3,
  notFound: 4,
  unreachable: 5,
  appliesLater: 6,
  conditionFailed: 7,
  lockHeld: 8,
  lockLost: 9,
  jobFailed: 10,
  /** 126 and 127 mean what they mean in a shell: the program cannot be started, or does not exist. */
  cannotRun: 126,
  programNotFound: 127,
} as const

export type CliExitCode = (typeof cliExitCodes)[keyof typeof cliExitCodes]

export const exitCodeHelp = `
Exit codes:
  0   success
  1   the sidecar refused the request, and nothing was changed. For status, check-hooks, compare and repair: the check or repair failed. For snapshot --erase: a member still holds deleted data. For send: the message is late. For redeliver: the listener did not take the first request
  2   the command line is wrong
  3   unknown outcome: the command may still be committed. For snapshot FILE: no majority has confirmed the backup
  4   the key, job, queue or schedule does not exist, or the lock is not held
  5   the sidecar cannot be reached
  6   the command is committed, but this node has not applied it yet, or its result is lost
  7   --if-match, --if-none-match or a condition of a transaction did not hold, and nothing was changed
  8   the lock was not free within --wait, so the program did not run
  9   the lock was lost, so the program was ended
  10  the job that --wait waited for has failed or was cancelled
  65  the data directory or the backup is damaged, needs a newer release, or belongs to another node or cluster
  69  the node cannot listen on an address, for example because the port is taken
  70  the node stopped because of a bug
  74  a file or the output cannot be read or written
  75  another process holds the data directory
  77  the cluster has removed this node
  78  a setting is wrong
  126 the program of lock, work or dev cannot be started
  127 the program of lock, work or dev does not exist
The commands lock and dev otherwise exit with the code of their program.`
