// Runs one command: finds the sidecar, calls it, prints the answer or the error, and returns the exit code. The items
// of a stream are printed as they arrive.

import { olderRelease } from '../common/cluster-version.ts'
import { type Client, createClient } from '../js/client/client.ts'
import type { ClientConfig } from '../server/config/config.ts'
import { isTooOld } from './cluster/floor.ts'
import type { CliEnvironment } from './environment.ts'
import { cliExitCodes } from './exit-codes.ts'
import { CliFailure, failureReportOf, nowhere, type SidecarPlace } from './failure.ts'
import { readToken } from './input.ts'
import { losslessJson, toJson } from './number-text.ts'
import { printable, printableJson } from './terminal.ts'

export interface OutputOptions {
  readonly json?: boolean
}

export interface CommonOptions extends OutputOptions {
  readonly api?: string
  readonly tokenFile?: string
  /** The systemd service whose settings locate the sidecar. */
  readonly instance?: string
}

interface Target {
  readonly api: string
  readonly token: string | null
  /** The only node that may answer. */
  readonly node?: ClientConfig['node']
}

/** One answer, or a stream of them. */
export type Printout = Printed | AsyncIterable<Printed> | Promise<Printed | AsyncIterable<Printed>>

/**
 * Prints `json` with --json, otherwise `text`, unless it is missing. A string in `json` is JSON already. `failure` or
 * `exitCode` is set when there is an answer to print, but the command failed.
 */
export interface Printed {
  readonly json?: unknown
  readonly text?: string
  readonly failure?: Error
  /** Replaces 0 when the printed answer already explains the failure. */
  readonly exitCode?: number
  /** Whether the text replaces the previous one on the terminal. */
  readonly replaces?: boolean
}

/** Moves the cursor to the top left corner, and clears the screen. */
const clearScreen = '\u001b[H\u001b[2J'

/**
 * Prints the answer, or each item of a stream as it arrives. With `survivesRestarts`, the sidecar must only be
 * reachable at the beginning.
 */
export async function callSidecar(
  environment: CliEnvironment,
  options: CommonOptions,
  call: (client: Client) => Printout,
  survivesRestarts: boolean,
): Promise<number> {
  const { instance = null } = options
  let place: SidecarPlace = { api: options.api ?? null, instance }
  let client: Client | null = null
  try {
    const { api, token, node } = await targetOf(environment, options)
    place = { api, instance }
    const onError = (error: unknown) => void printFailure(environment, options, error, place)
    client = createClient({
      url: api,
      onError,
      retryUnreachable: survivesRestarts,
      json: losslessJson,
      ...(token === null ? {} : { token }),
    })
    // A user should see immediately that no sidecar runs, so the command does not wait for one.
    if (survivesRestarts) await client.ready()
    if (node !== undefined) client = await onlyFrom(client, node, place)
    return await print(environment, options, call(withCurrentStatus(client)))
  } catch (error) {
    return printFailure(environment, options, error, place)
  } finally {
    await client?.close()
  }
}

/** Runs a command that needs no sidecar. Never rejects. */
export async function runHere(
  environment: CliEnvironment,
  options: OutputOptions,
  work: () => Promise<Printout>,
): Promise<number> {
  try {
    return await print(environment, options, await work())
  } catch (error) {
    return printFailure(environment, options, error)
  }
}

/**
 * Refuses the answers of other nodes. When a service did not start, another one of this machine may listen at its
 * address, and must neither be described nor changed.
 */
async function onlyFrom(
  client: Client,
  { cluster, id }: NonNullable<ClientConfig['node']>,
  { api, instance }: SidecarPlace,
): Promise<Client> {
  const status: Client['status'] = async (options) => {
    const answer = await client.status(options)
    if (answer.cluster === (cluster ?? answer.cluster) && answer.id === (id ?? answer.id)) return answer
    const found = `${answer.id} of ${answer.cluster} answers at ${api}`
    const advice = `\`systemctl status raft-sidecar@${instance}\` says why. Each service needs its own API_LISTEN`
    throw new CliFailure(
      cliExitCodes.unreachable,
      'unreachable',
      `The service ${instance} does not run: ${found}. ${advice}`,
    )
  }
  await status().catch((error: unknown) => {
    // The command itself reports any other error.
    if (error instanceof CliFailure) throw error
  })
  return { ...client, status }
}

/** Refuses the status of a node that is too old, which lacks fields. A backup of such a node still works. */
function withCurrentStatus(client: Client): Client {
  const status: Client['status'] = async (options) => {
    const answer = await client.status(options)
    if (!isTooOld(answer.version)) return answer
    const message = `Cannot read the status of release ${answer.version}: ${olderRelease(answer.id)}. Take a backup first`
    throw new CliFailure(cliExitCodes.refused, 'upgrade-pending', message)
  }
  return { ...client, status }
}

/** Resolves with the exit code. Rejects with the `failure` of an answer if there is one. */
async function print(environment: CliEnvironment, options: OutputOptions, coming: Printout): Promise<number> {
  const answer = await coming
  let exitCode: number = cliExitCodes.ok
  for await (const printed of Symbol.asyncIterator in answer ? answer : [answer]) {
    const { text, failure, replaces = false } = printed
    const line = typeof printed.json === 'string' ? printed.json : toJson(printed.json)
    const screen = `${replaces ? clearScreen : ''}${printable(withLineEnd(text ?? ''))}`
    if ((options.json ? printed.json : text) !== undefined)
      await environment.stdout(options.json ? `${printableJson(line)}\n` : screen)
    if (failure !== undefined) throw failure
    exitCode = printed.exitCode ?? cliExitCodes.ok
  }
  return exitCode
}

function withLineEnd(text: string): string {
  return text.endsWith('\n') ? text : `${text}\n`
}

export function printFailure(
  environment: CliEnvironment,
  options: OutputOptions,
  error: unknown,
  place: SidecarPlace = nowhere,
): number {
  const { exitCode, code, message, outcome, committed } = failureReportOf(error, place)
  const line = options.json
    ? printableJson(JSON.stringify({ error: { code, message, outcome, ...committed } }))
    : `raft-sidecar: ${printable(message)}`
  environment.stderr(`${line}\n`)
  return exitCode
}

async function targetOf(environment: CliEnvironment, { api, tokenFile, instance }: CommonOptions): Promise<Target> {
  const token = tokenFile === undefined ? null : await readToken(tokenFile, environment.stdin)
  if (api !== undefined && token !== null) return { api, token }
  const config = environment.clientConfig(instance ?? null, api)
  const target = { api: api ?? config.api, token: token ?? config.apiToken }
  // With --api, the user chooses the node.
  return api === undefined ? { ...target, node: config.node } : target
}
