// `raft-sidecar dev`: nodes on this machine, each with a copy of the application. The copies stop before the nodes, so
// that workers can finish their jobs. If this process dies, a watchdog process (`Guard`) kills all nodes and copies,
// and deletes the temporary data.

import { randomBytes } from 'node:crypto'
import { once, setMaxListeners } from 'node:events'
import { fstatSync, mkdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { pushAll } from '../../common/lists.ts'
import { copyDetector } from '../../js/client/jobs/exit-signals.ts'
import { exitCodes, FatalError, messageOf } from '../../server/base/errors.ts'
import type { CliEnvironment } from '../environment.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { programFailure } from '../programs/find-program.ts'
import { Guard } from '../programs/guard.ts'
import { GuardedProgram } from '../programs/guarded-program.ts'
import { onSignals } from '../programs/signals.ts'
import { CombinedLog, followOutput } from './combined-log.ts'
import { LocalNode } from './local-node.ts'
import { MachineEdits } from './machine-edits.ts'
import { type DevOptions, type DevPlan, planCluster } from './plan.ts'

/** Time that the application gets to stop before it is killed. Workers give their jobs 25 s by default. */
const graceMs = 30_000
/**
 * Time that the application gets to stop after the user has edited its state machine. The time is short, because `dev`
 * then restarts with empty data, which deletes all jobs anyway.
 */
const graceAfterEditMs = 1000

interface Run extends DevPlan {
  readonly command: readonly string[]
  readonly options: DevOptions
  readonly temporary: string
  readonly guard: Guard
  readonly log: CombinedLog
  /** Aborts when the user ends `dev`, or when a node has failed. The application and the nodes then stop. */
  readonly stop: AbortController
  /** Aborts at the second Ctrl-C, which kills the application without waiting for its jobs. */
  readonly hurrying: AbortSignal
  readonly edits: MachineEdits
}

/**
 * Runs `raft-sidecar dev`, and resolves with its exit code. If all application processes end on their own, that is the
 * exit code of the first process that failed.
 */
export async function dev(command: readonly string[], options: DevOptions, environment: CliEnvironment) {
  const failure = command[0] === undefined ? null : programFailure(command[0])
  if (failure !== null) throw failure
  const temporary = resolve(tmpdir(), `raft-sidecar-dev-${randomBytes(6).toString('hex')}`)
  const plan = await planCluster(options, command.length > 0, temporary)
  const [stop, hurry] = [new AbortController(), new AbortController()]
  setMaxListeners(0, stop.signal, hurry.signal, process.stdout)
  const stopListening = listenForEnd(stop, hurry, options.json === true)
  const log = new CombinedLog(environment, options.json === true)
  const [guard, edits] = [new Guard(temporary), new MachineEdits(log)]
  const run = { ...plan, command, options, temporary, guard, log, stop, hurrying: hurry.signal, edits }
  try {
    guard.start()
    if (options.hooks && options.data === undefined && command.length > 0) await edits.listen()
    let exitCode = await runCluster(run, () => announce(run, environment))
    while (edits.found.aborted && !stop.signal.aborted) {
      edits.forget()
      exitCode = await runCluster(run, async () => {})
    }
    return exitCode
  } finally {
    edits.close()
    guard.close()
    stopListening()
  }
}

/**
 * Runs the nodes and the application's processes until `dev` ends, or a state machine is edited. Then deletes the
 * temporary data.
 */
async function runCluster(run: Run, onReady: () => Promise<void>): Promise<number> {
  const { command, options, places, temporary, guard, log, stop, edits } = run
  const stopNodes = new AbortController()
  const ending = AbortSignal.any([stop.signal, edits.found, stopNodes.signal])
  setMaxListeners(0, ending, stopNodes.signal)
  const nodes = places.map((place) => new LocalNode(place, log, options.verbose === true))
  for (const node of nodes) node.onChangedReplay = () => edits.replayDiffered(node.id)
  const failures: unknown[] = []
  function fail(error: unknown): void {
    failures.push(error)
    stop.abort()
  }

  const tasks: Promise<void>[] = []
  let exitCode: number = cliExitCodes.ok
  try {
    createDirectory(temporary)
    pushAll(
      tasks,
      nodes.map((node) => node.run(guard, temporary, stopNodes.signal).catch(fail)),
    )
    // Stop the nodes as soon as the user has edited a state machine. Otherwise they would warn about the application
    // processes that are being stopped.
    edits.found.addEventListener('abort', () => stopNodes.abort())
    await Promise.all(nodes.map((node) => node.ready(ending)))
    if (!ending.aborted) await onReady()
    if (options.kill !== undefined) tasks.push(killLeaders(nodes, options.kill, { log, signal: ending }).catch(fail))
    if (!ending.aborted && command.length > 0) exitCode = await runCopies(run, ending)
    else if (!ending.aborted) await once(ending, 'abort')
  } finally {
    stopNodes.abort()
    await Promise.all(tasks)
    rmSync(temporary, { recursive: true, force: true })
  }
  if (failures.length > 0) throw failures[0]
  return exitCode
}

/**
 * Aborts `stop` at the first signal, and `hurry` at the second. With `followsInput`, the end of standard input also
 * stops `dev`, so `dev` ends when its parent crashes.
 */
function listenForEnd(stop: AbortController, hurry: AbortController, followsInput: boolean): () => void {
  const isCopy = copyDetector()
  const stopListening = onSignals(['SIGINT', 'SIGTERM', 'SIGHUP'], () => {
    if (!isCopy()) (stop.signal.aborted ? hurry : stop).abort()
  })
  const input = fstatSync(0)
  if (!followsInput || !(input.isFIFO() || input.isSocket())) return stopListening
  const end = () => stop.abort()
  process.stdin.on('end', end).on('error', end).resume()
  return () => {
    stopListening()
    process.stdin.destroy()
  }
}

function createDirectory(path: string): void {
  try {
    mkdirSync(path, { mode: 0o700 })
  } catch (cause) {
    const message = `Cannot create a temporary directory: ${messageOf(cause)}. Set TMPDIR to one that you may write`
    throw new FatalError(exitCodes.ioError, message, { cause })
  }
}

/** Prints that the cluster is ready, with its URLs and hints on how to use it. */
async function announce({ places, secret, command, options, log }: Run, { stdout }: CliEnvironment): Promise<void> {
  const { json, data, webhook } = options
  const urls = places.map(({ url }) => url)
  if (json) return await stdout(`${JSON.stringify({ url: urls[0], urls, secret: secret?.value })}\n`)
  const lines = [
    `Ready. The dashboard is at ${urls[0]}`,
    ...(command.length > 0
      ? places.map(({ id, url, application }) =>
          application
            ? `${application.name} has PORT=${application.variables.PORT}, and ${id} at ${url}`
            : `${id} is at ${url}`,
        )
      : [`Clients and the command line use it with RAFT_SIDECAR_URL=${urls.join(',')}`]),
    ...(secret?.mustBeShown ? [`Before you start your application, run: export APP_SECRET=${secret.value}`] : []),
    ...(webhook === undefined
      ? []
      : [
          `Send a command, and wait for your listener: curl '${urls[0]}/v1/commands?wait=delivered' -d '{"hello":"world"}'`,
          `See what it got and what it answered: npx raft-sidecar deliveries --api ${urls[0]}`,
        ]),
    data === undefined ? 'Ctrl-C ends everything, and deletes the data. --data keeps it' : `The data stays in ${data}`,
  ]
  for (const line of lines) await log.write('dev', line)
}

/** Runs the planned copies of the application. Resolves with an exit code when all copies have ended. */
async function runCopies(run: Run, signal: AbortSignal): Promise<number> {
  const { command, places, guard, log, stop, hurrying, edits } = run
  const tell = () => void log.inform('dev', 'Stopping the application first. Press Ctrl-C again to kill it')
  stop.signal.addEventListener('abort', tell)
  let exitCode: number = cliExitCodes.ok
  const copies = places.map(async ({ id, application }) => {
    if (application === null) return
    const { name, variables: planned } = application
    const variables = { ...planned, RAFT_DEV_URL: edits.urlFor(id) }
    const options = { streams: 'pipe', variables, signal, killAfterMs: graceMs, childrenGetGrace: true } as const
    const program = new GuardedProgram(guard, command, options)
    const kill = () => program.kill('SIGKILL')
    hurrying.addEventListener('abort', kill)
    edits.found.addEventListener('abort', () => setTimeout(kill, graceAfterEditMs).unref())
    const ending = await followOutput(program, (line) => (edits.found.aborted ? undefined : log.write(name, line)))
    hurrying.removeEventListener('abort', kill)
    if (signal.aborted) return
    exitCode ||= ending.exitCode
    const how = ending.signal === null ? `with exit code ${ending.exitCode}` : `by ${ending.signal}`
    await log.write('dev', `${name} has ended ${how}`)
  })
  await Promise.all(copies).finally(() => stop.signal.removeEventListener('abort', tell))
  return exitCode
}

/**
 * Kills the leader repeatedly, `everyMs` apart. Each interval starts when the killed node is back, so the cluster keeps
 * its majority.
 */
async function killLeaders(
  nodes: readonly LocalNode[],
  everyMs: number,
  { log, signal }: { readonly log: CombinedLog; readonly signal: AbortSignal },
) {
  while (await delay(everyMs, true, { signal }).catch(() => false)) {
    const areLeaders = await Promise.all(nodes.map((node) => node.isLeader()))
    const leader = nodes[areLeaders.indexOf(true)]
    if (leader === undefined || signal.aborted) continue
    leader.kill()
    await log.write('dev', `Killed the leader ${leader.id} with SIGKILL`)
    await leader.ready(signal)
  }
}
