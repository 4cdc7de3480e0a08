// `raft-sidecar check-hooks`. Before the checks, it reads the position of the application, and refuses to overwrite
// existing data.

import type { CliEnvironment } from '../environment.ts'
import { usageError } from '../failure.ts'
import { printable } from '../terminal.ts'
import { type Finding, type Peer, runChecks } from './check.ts'
import { checksFor } from './checks.ts'
import { Failure } from './finding.ts'
import { Hooks, type Introduction } from './hooks.ts'
import { Log } from './log.ts'
import { type CheckFlags, type Options, readOptions } from './options.ts'
import { Subject } from './subject.ts'

/** Resolves with the exit code. */
export async function checkHooks(target: string, flags: CheckFlags, environment: CliEnvironment): Promise<number> {
  const options = await readOptions(target, flags, environment.stdin)
  const say = (line: string) => void environment.stdout(`${printable(line)}\n`)
  const { url, peerUrl, secret, timeoutMs, isJson } = options
  const hooks = new Hooks({ url, secret, timeoutMs })
  const peerHooks = peerUrl === null ? null : new Hooks({ url: peerUrl, secret, timeoutMs })
  try {
    const findings: Finding[] = []
    const found = (finding: Finding) => {
      findings.push(finding)
      if (!isJson) say(line(finding))
    }
    const subject = await start(hooks, options, found)
    if (subject === null) return report(options, findings, say)
    if (!isJson) say(heading(options, subject.log.start))
    const peer = peerHooks === null ? null : await startPeer(peerHooks, subject, options)
    const overwritten = peerUrl === null ? url : `${url} and ${peerUrl}`
    environment.stderr(
      `Warning: the checks overwrite the state of ${overwritten}. Delete the test data before a node delivers there.\n`,
    )
    await runChecks(checksFor(subject.description), { subject, peer, secret }, found)
    return report(options, findings, say)
  } finally {
    hooks.close()
    peerHooks?.close()
  }
}

/**
 * Null, with a finding, when the application does not answer correctly. Throws when its state must not be
 * overwritten.
 */
async function start(hooks: Hooks, options: Options, found: (finding: Finding) => void): Promise<Subject | null> {
  let introduction: Introduction
  try {
    introduction = await hooks.describe()
  } catch (error) {
    if (!(error instanceof Failure)) throw error
    const hint = /answered 401/.test(error.message) && options.secret === null ? '; give its secret with --secret' : ''
    found({ check: 'position', status: 'failed', sentence: `${error.message}${hint}` })
    return null
  }
  const { position, machine } = introduction
  mayBeWritten(hooks.url, position, options)
  return new Subject(hooks, new Log(position ?? 0, options.commands, machine?.version ?? null), introduction)
}

async function startPeer(hooks: Hooks, subject: Subject, options: Options): Promise<Peer> {
  try {
    const introduction = await hooks.describe()
    const { position } = introduction
    mayBeWritten(hooks.url, position, options)
    return { subject: new Subject(hooks, subject.log, introduction), position }
  } catch (error) {
    if (error instanceof Failure) throw usageError(`Cannot use the second instance: ${error.message}`)
    throw error
  }
}

function mayBeWritten(url: string, position: number | null, { allowReset }: Options): void {
  if (position === 0 || allowReset) return
  const why = position === null ? 'does not report its position, so it may hold data' : `is at position ${position}`
  throw usageError(
    `${url} ${why}. The checks overwrite the state of the application: start a new instance, or allow the loss of its data with --allow-reset`,
  )
}

function heading({ url, commands, areOwnCommands }: Options, start: number): string {
  const kind = areOwnCommands
    ? `commands like ${commands[0]}`
    : `neutral commands like ${commands[0]}: the checks see more with commands of the application, which you can give with --command`
  return `${url}, from index ${start + 1} on, with ${kind}`
}

const words = { ok: 'ok      ', failed: 'FAILED  ', skipped: 'skipped ' } as const

function line({ check, status, sentence }: Finding): string {
  return `${words[status]} ${check}: ${sentence}`
}

function report({ url, isJson }: Options, findings: readonly Finding[], say: (line: string) => void): number {
  const count = (status: Finding['status']) => findings.filter((finding) => finding.status === status).length
  const failed = count('failed')
  if (isJson) {
    say(JSON.stringify({ url, ok: failed === 0, findings }, null, 2))
  } else {
    say(`${count('ok')} ok, ${failed} failed, ${count('skipped')} skipped; the application may now hold test data`)
  }
  return failed === 0 ? 0 : 1
}
