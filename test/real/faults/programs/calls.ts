// How an application or a worker makes and records its calls. The message `quiet` from its parent ends all lanes.

import { setMaxListeners } from 'node:events'
import { setTimeout as pause } from 'node:timers/promises'
import { type Client, type ProposeOptions, SidecarError } from '../../../../src/js/client/client.ts'
import { exactJson, type Json } from '../../../../src/js/client/exact-json.ts'
import { Random } from '../../../sim/world/random.ts'
import { type Calls, HistoryFile, type Kind } from '../history.ts'
import { apiPort, apiToken, type Setup } from './settings.ts'

export const setup = JSON.parse(String(process.argv[2])) as Setup
export const { node } = setup
const name = `${node}.${process.pid}`
export const history = new HistoryFile(setup.historyPath)
export const random = new Random(setup.seed, name)
export const clientOptions = {
  url: `http://127.0.0.1:${apiPort}`,
  token: apiToken,
  label: name,
  onError: (error: unknown) => console.error(String(error)),
}
export const quiet = new AbortController()
let ids = 0

setMaxListeners(0, quiet.signal)
process.on('message', (message) => {
  if (message === 'quiet') quiet.abort()
})

export function newId(): string {
  return `${name}.${++ids}`
}

const requestMark = Symbol('request')

/** A client parses each answer once. So the marks show which calls have shared a request. */
export const markingJson: Json = {
  stringify: exactJson.stringify,
  parse(text) {
    const answer = exactJson.parse(text)
    if (!/^\{("results":\[\{)?"index":/.test(text)) return answer
    const mark = { [requestMark]: newId() }
    for (const each of Object(answer).results ?? [answer]) Object.assign(each, mark)
    return answer
  },
}

function requestOf(answer: object): string | undefined {
  return Object(answer)[requestMark]
}

type Send<K extends Kind> = (options: { readonly timeoutMs: number }, id: string) => Promise<Calls[K]['output']>

/** Records one call. Resolves with undefined when it has failed. */
export async function call<K extends Kind>(
  kind: K,
  input: Calls[K]['input'],
  send: Send<K>,
  { timeoutMs = random.pick([300, 2000, 8000]) }: { readonly timeoutMs?: number } = {},
) {
  const id = newId()
  history.called({ id, node, kind, input, timeoutMs })
  try {
    const output = await send({ timeoutMs }, id)
    history.returned(id, 'ok', output, null)
    return output
  } catch (error) {
    if (!(error instanceof SidecarError)) throw error
    if (kind === 'command' && error.committed !== null)
      history.returned(id, 'ok', { index: error.committed.index, count: null }, error.code)
    else history.returned(id, error.outcome === 'not_applied' ? 'refused' : 'unknown', null, error.code)
    return undefined
  }
}

export async function lane(meanPauseMs: number, step: () => Promise<unknown>): Promise<void> {
  while (!quiet.signal.aborted) {
    await step()
    await pause(random.between(0, 2 * meanPauseMs * setup.slowness), null, quiet).catch(() => {})
  }
}

/** Like `lane`, but no step waits for the one before it. So the calls keep their rate while they time out. */
export async function steadyLane(meanPauseMs: number, step: () => Promise<unknown>): Promise<void> {
  const steps: Promise<unknown>[] = []
  await lane(meanPauseMs, async () => steps.push(step()))
  await Promise.all(steps)
}

/** The command that makes the receiver count. */
export function commandOf(text: string) {
  return setup.receiver === 'machine' ? { call: 'count', args: text } : text
}

export function barrier(client: Client, own: { readonly timeoutMs: number }) {
  const send: Send<'barrier'> = async (options) => {
    const answer = await client.barrier(options)
    return { index: answer.index, request: requestOf(answer) }
  }
  return call('barrier', null, send, own)
}

export function propose(
  client: Client,
  command: string,
  own: Pick<ProposeOptions, 'key' | 'traceparent' | 'timeoutMs'>,
) {
  const send: Send<'command'> = async (options) => {
    const answer = await client.propose(commandOf(command), { ...options, ...own })
    const { index, result } = answer
    const request = (own.key ?? own.traceparent) === undefined ? undefined : requestOf(answer)
    const count = setup.receiver === 'machine' ? Object(result).value : result
    // The application itself records which of its results were negative.
    return { index, count: count === null ? null : Math.abs(count), request }
  }
  return call('command', { command }, send, own)
}

export function failSometimes(): void {
  if (setup.hasFaults && random.chance(0.1)) throw new Error('The job fails on purpose')
}
