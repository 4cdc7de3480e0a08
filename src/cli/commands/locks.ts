// `lock`, which runs a program under a lock, and the commands that show and take away locks.

import { type Client, SidecarError } from '../../js/client/client.ts'
import { copyDetector, endBy } from '../../js/client/jobs/exit-signals.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure } from '../failure.ts'
import { given } from '../input.ts'
import { programFailure } from '../programs/find-program.ts'
import { Guard } from '../programs/guard.ts'
import { GuardedProgram } from '../programs/guarded-program.ts'
import { onSignals } from '../programs/signals.ts'
import type { Printed } from '../sidecar-call.ts'
import type { TimeoutOption } from './commands.ts'
import { table } from './table.ts'

interface LockOptions {
  /** In milliseconds. */
  readonly wait?: number
}

/** In the worst case, the next holder begins 0.7 s after the lock is lost. */
const killAfterMs = 200
/** Many programs take a second one of these as the order to stop at once, so a mere copy is not passed on. */
const ending = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM'] as const
const passedOn = [...ending, 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'] as const

/** Prints nothing, because the standard streams belong to the program. */
export async function runLocked(
  client: Client,
  name: string,
  command: readonly string[],
  { wait }: LockOptions,
): Promise<Printed> {
  const failure = programFailure(command[0] ?? '')
  if (failure !== null) throw failure
  const guard = new Guard()
  // Without a listener, the first process of a container would ignore these signals while it waits in line.
  let stopListening = process.pid === 1 ? onSignals(ending, endBy) : () => {}
  const detectors = new Map<string, () => boolean>(ending.map((signal) => [signal, copyDetector()]))
  try {
    const { exitCode } = await client.lock(
      name,
      ({ signal, fencingToken }) => {
        stopListening()
        stopListening = onSignals(passedOn, (sent) => detectors.get(sent)?.() || program.kill(sent))
        const variables = { RAFT_LOCK: name, RAFT_FENCING_TOKEN: String(fencingToken) }
        const program = new GuardedProgram(guard, command, { streams: 'inherit', variables, signal, killAfterMs })
        return program.ended.finally(stopListening)
      },
      { again: false, ...given({ wait }) },
    )
    return { exitCode }
  } catch (error) {
    if (!(error instanceof SidecarError && error.code === 'lock-lost')) throw error
    const message = `${error.message.replace(/\.$/, '')}. The program was ended, so its work may be incomplete`
    throw new CliFailure(cliExitCodes.lockLost, error.code, message)
  } finally {
    stopListening()
    guard.close()
  }
}

export function listLocks(client: Client, prefix: string | undefined, { timeout }: TimeoutOption) {
  return table(client.locks({ timeoutMs: timeout, ...given({ prefix }) }), 'No lock is held', {
    LOCK: (lock) => lock.name,
    TOKEN: (lock) => (lock.revoked ? 'revoked' : lock.fencingToken),
    SINCE: (lock) => lock.since,
    WAITING: (lock) => lock.waiting,
    MEMBER: (lock) => lock.member,
    HOLDER: (lock) => lock.label ?? `session ${lock.session}`,
  })
}

export async function unlock(client: Client, name: string, { timeout }: TimeoutOption): Promise<Printed> {
  const answer = await client.revokeLock(name, { timeoutMs: timeout })
  const lock = JSON.stringify(name)
  if (!answer.existed) throw new CliFailure(cliExitCodes.notFound, 'lock-not-held', `The lock ${lock} is not held`)
  return { json: answer, text: `Revoked ${lock}: it is free when its holder has stopped, at most 10 s from now` }
}

export async function* listSessions(client: Client, { timeout }: TimeoutOption): AsyncGenerator<Printed> {
  yield* table(await client.sessions({ timeoutMs: timeout }), 'No session is open', {
    SESSION: (each) => each.session,
    MEMBER: (each) => each.member,
    PROCESS: (each) => each.label,
  })
}
