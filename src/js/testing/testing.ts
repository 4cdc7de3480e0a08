// What the tests of an application import as `raft-sidecar/testing`. The node runs under `raft-sidecar dev --json`,
// which cleans up when its standard input closes. So nothing stays behind, however the test's process ends.

import { spawn } from 'node:child_process'
import type { Socket } from 'node:net'
import { childEnvironment } from '../../common/child-environment.ts'
import { programFile } from '../../common/package.ts'
import { drawWebhookSecret } from '../../common/standard-webhooks.ts'
import { windowsRefusal } from '../../common/windows.ts'
import { refuseJsdom } from '../client/calls/refuse-jsdom.ts'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { type Client, createClient } from '../client/client.ts'
import { secretOfEnvironment } from '../client/credential.ts'
import type { CreateListenerOptions } from '../listener/listener.ts'
import { DrainError, type DrainOptions, drain } from './drain.ts'
import { serveListener } from './served-listener.ts'

export { type AddedTestJob, type TestMachine, type TestMachineOptions, testMachine } from './test-machine.ts'
export { DrainError, type DrainOptions }

export interface SidecarOptions<Command = unknown> {
  /**
   * The listener that gets the commands. Give the options of `createListener`, which need no secret here. For a
   * listener in your own server, give its URL, and let it check signatures with the sidecar's `secret`.
   */
  readonly listener?: CreateListenerOptions<Command> | string
  /** For your own state machine: the port on 127.0.0.1 at which its hooks listen. */
  readonly appPort?: number
  /** The path of these hooks. Default: /raft. */
  readonly hooks?: string
}

export interface TestSidecar<Command = unknown> {
  /** The address of the API and the dashboard, for `createClient<Command>({ url })` or RAFT_SIDECAR_URL. */
  readonly url: string
  readonly client: Client<Command>
  /** Signs the node's requests, so give it to your server. It is this process's `APP_SECRET`, or else a new one. */
  readonly secret: string
  /**
   * Skips delays, backoffs, sleeps and the timeouts of messages, in the order of their times, and lifts rate limits
   * meanwhile. Resolves when all jobs have ended, also as failed. Rejects with DrainError when they cannot. Schedules
   * keep real time. With `until: 'idle'`, it skips nothing, and resolves when every job has ended or waits.
   *
   * The order of the times has these exceptions:
   * - If a handler runs for more than a second, delayed jobs that were added meanwhile may start before it ends.
   * - A date in `at` keeps its place if it has whole minutes, or is `Date.now()` plus a multiple of five minutes.
   *   Another date counts as a delay from the time at which its job was added.
   * - `Date.now()` does not move, so a sleep that you compute from a date is too long by the time skipped before.
   */
  drain(options?: DrainOptions): Promise<void>
  /** Closes `client` with its workers, ends the node, and deletes its data. Close other clients first. */
  stop(): Promise<void>
  /** With `await using sidecar = await startSidecar()`, the node stops at the end of the block. */
  [Symbol.asyncDispose](): Promise<void>
}

const maxLogLength = 4000

/**
 * Starts a real node with empty data, on a free port. It does not keep the process alive. It stops when the process
 * ends.
 */
export async function startSidecar<Command = unknown>(
  options?: SidecarOptions<Command>,
): Promise<TestSidecar<Command>> {
  const known = { appPort: true, hooks: true, listener: true }
  const { appPort, hooks, listener } = refuseUnknown('startSidecar', options, known)
  const hasHooks = (appPort ?? hooks) !== undefined
  if (hasHooks && listener !== undefined)
    throw new TypeError('Cannot start a sidecar with both hooks and a listener: leave out `appPort` and `hooks`')
  const refusal = windowsRefusal('start a sidecar')
  if (refusal !== null) throw new Error(refusal)
  refuseJsdom()
  const application = appPort === undefined ? [] : ['--app-port', String(appPort)]
  if (hasHooks) application.push('--hooks', hooks ?? '/raft')
  const served = listener === undefined ? null : await serveListener(listener)
  if (served !== null) application.push('--webhook', served.url)
  const secret = secretOfEnvironment() ?? drawWebhookSecret()
  const child = spawn(process.execPath, [programFile, 'dev', '--port', '0', '--json', ...application], {
    env: childEnvironment({ APP_SECRET: secret }),
  })
  let log = ''
  child.stdin.on('error', () => {})
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    log = (log + text).slice(-maxLogLength)
  })
  const ended = new Promise<string>((resolve) => {
    child.on('error', ({ message }) => resolve(message))
    child.on('close', (code, signal) => resolve(log.trim() || `it has ended with ${signal ?? `exit code ${code}`}`))
  }).finally(() => served?.close())
  const url = await new Promise<string>((resolve, reject) => {
    let output = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      output += text
      if (output.endsWith('\n')) resolve(JSON.parse(output).url)
    })
    void ended.then((reason) => reject(new Error(`Cannot start a sidecar: ${reason}`)))
  })
  const handles = [child, ...([child.stdin, child.stdout, child.stderr] as Socket[])]
  for (const handle of handles) handle.unref()

  const client = createClient({ url })
  let stopped: Promise<void> | undefined
  async function end(): Promise<void> {
    for (const handle of handles) handle.ref()
    await client.close().finally(() => child.stdin.end())
    await ended
  }
  const stop = () => (stopped ??= end())
  return { url, client, secret, drain: (options) => drain(url, options), stop, [Symbol.asyncDispose]: stop }
}
