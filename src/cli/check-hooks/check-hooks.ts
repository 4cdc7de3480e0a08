// `raft-sidecar check-hooks`: tests an application's hooks. The checks overwrite the application's state, so the
// command first reads its position, and stops if it may hold data.

import { undescribed } from '../../server/delivery/release/machine.ts'
import type { CliEnvironment } from '../environment.ts'
import { usageError } from '../failure.ts'
import { printable } from '../terminal.ts'
import { type Checked, type PeerSubject, runChecks } from './check.ts'
import { standInForNode } from './checks/barrier.ts'
import { listenerChecks } from './checks/listener.ts'
import { expectOneState } from './checks/processes.ts'
import { checksFor } from './checks.ts'
import { Failure } from './finding.ts'
import { HookCaller, type PositionReply } from './hooks.ts'
import { ListenerRoute } from './listener-route.ts'
import { SampleLog } from './log.ts'
import { type CheckFlags, type Options, readFlags } from './options.ts'
import { Subject } from './subject.ts'

/** Runs the checks against the application at `target`, prints the findings, and resolves with the exit code. */
export async function checkHooks(target: string, flags: CheckFlags, environment: CliEnvironment): Promise<number> {
  const options = await readFlags(target, flags, environment.stdin)
  const say = (line: string) => void environment.stdout(`${printable(line)}\n`)
  const findings: Checked[] = []
  await (options.isListener ? examineListener : examineHooks)(options, {
    begin(start, overwritten) {
      if (!options.isJson) say(heading(options, start))
      environment.stderr(
        `Warning: the checks overwrite the state of ${overwritten}. Delete the test data before a node delivers there.\n`,
      )
    },
    found(finding) {
      findings.push(finding)
      if (!options.isJson) say(line(finding))
    },
  })
  return report(options, findings, say)
}

interface Progress {
  /**
   * Called before the checks first write to the application. `overwritten` names the URLs whose state they overwrite.
   */
  begin(start: number, overwritten: string): void
  found(finding: Checked): void
}

/** Runs the checks for an application with hooks, and reports each finding through `found`. */
async function examineHooks(options: Options, { begin, found }: Progress): Promise<void> {
  const { peerUrl, secret, allowsUnsigned, samples } = options
  const hooks = new HookCaller(options)
  const peerHooks = peerUrl === null ? null : new HookCaller({ ...options, url: peerUrl })
  try {
    const subject = await start(hooks, options, found)
    if (subject === null) return
    const peer = peerHooks === null ? null : await startPeer(peerHooks, subject, options)
    begin(subject.log.start, peerHooks === null ? hooks.url : `${hooks.url} and ${peerHooks.url}`)
    await runChecks(checksFor(subject.description), { subject, peer, secret, allowsUnsigned, samples }, found)
  } finally {
    hooks.close()
    peerHooks?.close()
  }
}

/** Runs the checks for a listener, an application with one route for all commands. Reports each finding to `found`. */
async function examineListener(options: Options, { begin, found }: Progress): Promise<void> {
  const { shownUrl, secret, allowsUnsigned, samples, nodePort, health } = options
  // No request can safely ask a listener for its data: it may apply any command, and need not survive an empty batch.
  if (!options.allowReset)
    throw usageError(
      `Cannot see whether the listener at ${shownUrl} holds data, and the checks send it thousands of commands. Start a new instance with an empty database, and add --allow-reset`,
    )
  const log = new SampleLog(0, options.commands)
  const route = new ListenerRoute(options, log)
  const node = nodePort === null ? null : await standInForNode(nodePort, route, health)
  try {
    begin(log.start, shownUrl)
    const subject = await startListener(route, log)
    if (subject.tellsPosition) await expectOneState(subject)
    const unseen = node === null ? ' (if it or its health check calls the barrier, add --node-port)' : ''
    found({ check: 'apply', status: 'ok', sentence: `the application acknowledges a batch${unseen}` })
    const checks = [...(node === null ? [] : [node.check]), ...listenerChecks(route, subject)]
    await runChecks(checks, { subject, peer: null, secret, allowsUnsigned, samples }, found)
  } catch (error) {
    found(failedStart('apply', error, route))
  } finally {
    route.close()
    node?.close()
  }
}

/**
 * Sends a listener its first commands, and returns the `Subject` that the checks test. Then it leaves a command out, to
 * learn whether the listener saves its position. Only such a listener refuses the command after the gap.
 */
async function startListener(route: ListenerRoute, log: SampleLog): Promise<Subject> {
  const plain = new Subject(route, log, { position: null, ...undescribed })
  const batch = log.append(3)
  const outcome = await plain.deliver(batch)
  // Stop if the listener holds data, even with --allow-reset. `--listener` always needs that option, so the user may
  // have given it without knowing of this data.
  if (outcome.type === 'elsewhere' && outcome.position > 0)
    throw usageError(
      `${route.url} is at position ${outcome.position}, so it holds data, and the checks have stopped. Start a new instance with an empty database`,
    )
  plain.resultsOf(outcome, batch)
  const afterGap = await plain.deliver(log.append(2).slice(1))
  if (afterGap.type === 'applied') return plain
  if (afterGap.type === 'elsewhere') return new Subject(route, log, { position: log.start, ...undescribed })
  throw new Failure(`A batch after a gap must get a 2xx, or a 409 with the position. ${afterGap.reason}`)
}

/** Turns a Failure at the start of the checks into a failed finding. Rethrows any other error. */
function failedStart(check: string, error: unknown, hooks: HookCaller): Checked {
  if (!(error instanceof Failure)) throw error
  const hint = hooks.lacksSecret ? '; give its secret with --secret' : ''
  return { check, status: 'failed', sentence: `${error.message}${hint}` }
}

/**
 * Reads the application's position, and returns the application to check. After a wrong answer, it reports a finding
 * and returns null. Throws if the application's state must not be overwritten.
 */
async function start(hooks: HookCaller, options: Options, found: (finding: Checked) => void): Promise<Subject | null> {
  let introduction: PositionReply
  try {
    introduction = await introduce(hooks, options)
  } catch (error) {
    found(failedStart('position', error, hooks))
    return null
  }
  const { position, machine } = introduction
  return new Subject(hooks, new SampleLog(position, options.commands, machine?.version ?? null), introduction)
}

/** Reads the position of the second application instance under test. Throws if its state must not be overwritten. */
async function startPeer(hooks: HookCaller, subject: Subject, options: Options): Promise<PeerSubject> {
  try {
    const introduction = await introduce(hooks, options)
    return { subject: new Subject(hooks, subject.log, introduction), position: introduction.position }
  } catch (error) {
    if (error instanceof Failure) throw usageError(`Cannot use the second instance: ${error.message}`)
    throw error
  }
}

/** Reads the position. Throws a usage error if the application may hold data, unless --allow-reset is given. */
async function introduce(hooks: HookCaller, { allowReset }: Options): Promise<PositionReply> {
  if (allowReset) return await hooks.describe()
  // An empty batch needs --allow-reset too, because wrong hooks may save its `after` as their position.
  const reply = await hooks.askPositionHook()
  if (reply?.position === 0) return reply
  const why = reply === null ? 'has no position hook, so it may hold data' : `is at position ${reply.position}`
  throw usageError(
    `${hooks.url} ${why}. The checks overwrite the state of the application: start a new instance, or allow the loss of its data with --allow-reset${reply === null ? '. If it is a listener, add --listener' : ''}`,
  )
}

/** Returns the first line of the output: the URL, the first index, and the kind of commands that the checks send. */
function heading({ shownUrl, commands, samples }: Options, start: number): string {
  const kind =
    samples.length > 0
      ? `commands like ${commands[0]}`
      : `neutral commands like ${commands[0]}: the checks see more with commands of the application, which you can give with --command`
  return `${shownUrl}, from index ${start + 1} on, with ${kind}`
}

const words = { ok: 'ok      ', failed: 'FAILED  ', skipped: 'skipped ' } as const

/** Formats one finding as a line of the output. */
function line({ check, status, sentence }: Checked): string {
  return `${words[status]} ${check}: ${sentence}`
}

/** Prints the totals, or all findings as JSON. Returns the exit code: 1 if a check has failed. */
function report({ shownUrl: url, isJson }: Options, findings: readonly Checked[], say: (line: string) => void): number {
  const count = (status: Checked['status']) => findings.filter((finding) => finding.status === status).length
  const failed = count('failed')
  if (isJson) {
    say(JSON.stringify({ url, ok: failed === 0, findings }, null, 2))
  } else {
    say(`${count('ok')} ok, ${failed} failed, ${count('skipped')} skipped; the application may now hold test data`)
  }
  return failed === 0 ? 0 : 1
}
