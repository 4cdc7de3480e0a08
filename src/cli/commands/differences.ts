// Instances of the application that differ: `compare`, `repair`, and the answers that `why` shows.

import { setTimeout as delay } from 'node:timers/promises'
import {
  type Client,
  type CommandResults,
  type Comparison,
  type Repair,
  SidecarError,
  type Status,
} from '../../js/client/client.ts'
import { messageOf } from '../../server/base/errors.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { CliFailure, usageError } from '../failure.ts'
import { given } from '../input.ts'
import type { Printed } from '../sidecar-call.ts'
import { columns, oneLine } from '../terminal.ts'

interface RepairOptions {
  readonly from?: string
  readonly accept?: boolean
}

/** A repair that takes longer is announced, and then followed in the status. */
const requestMs = 5_000
const digestsMs = 30_000
const statusEveryMs = 500
/** Later commands usually differ only because of the first ones. */
const maxDisputed = 3

const verdicts: Readonly<Record<Comparison['outcome'], string>> = {
  equal: 'The states of all instances are equal',
  different: 'The states differ',
  incomplete: 'Not all states could be compared',
}

export async function compare(client: Client, { timeout }: { readonly timeout: number }): Promise<Printed> {
  const comparison = await client.compareInstances({ timeoutMs: timeout }).catch(explainMissingRoute)
  const { index, outcome, instances } = comparison
  const rows = instances.map(({ member, version, digest, problem }) => [
    member,
    String(version ?? '-'),
    digest === null ? `none. ${oneLine(problem ?? '')}` : digest.toString(16).padStart(8, '0'),
  ])
  const versions = new Set(instances.flatMap(({ version, digest }) => (digest === null ? [] : [version])))
  const changes = instances.flatMap(({ member, digestDiffersAt }) =>
    digestDiffersAt === undefined ? [] : [`A replay has changed the digest of ${member} at entry ${digestDiffersAt}.`],
  )
  const lines = [
    ...(changes.length > 0 ? changes : [`${verdicts[outcome]}${index === null ? '' : ` at entry ${index}`}.`]),
    ...(versions.size > 1 ? ['Only digests of the same version are compared.'] : []),
    ...(outcome === 'different' ? ['Run `raft-sidecar why` to see what to do.'] : []),
    '',
    ...columns([['MEMBER', 'VERSION', 'DIGEST'], ...rows]),
  ]
  const exitCode = outcome === 'equal' ? cliExitCodes.ok : cliExitCodes.refused
  return { json: comparison, text: lines.join('\n'), exitCode }
}

export async function* repair(
  client: Client,
  node: string | undefined,
  { from, accept = false }: RepairOptions,
): AsyncGenerator<Printed> {
  if (accept) return yield await acceptAnswers(client, node)
  if (node === undefined) throw usageError('Name the member to repair, or give --accept: `raft-sidecar why` says which')
  // Without a source, the sidecar first asks for digests, which may take long.
  const timeoutMs = from === undefined ? digestsMs : requestMs
  let found = await client.repair(node, { timeoutMs, ...given({ from }) }).catch(explainMissingRoute)
  if (found.state === 'running') {
    yield { text: `${node} is getting the state of ${found.from}. The repair continues if you interrupt this command.` }
    found = await endOf(client, found)
  }
  const detail = oneLine(found.detail ?? '')
  if (found.state === 'failed') {
    const message = `The repair of ${node} from ${found.from} has failed: ${detail}`
    return yield { json: found, failure: new CliFailure(cliExitCodes.refused, 'repair-failed', message) }
  }
  const text = `The application of ${node} now has the state of ${found.from}.\nIts replaced state is on ${node} in ${detail}`
  yield { json: found, text }
}

/** Reads only the status, because a second request could begin a second repair. */
async function endOf(client: Client, begun: Repair): Promise<Repair> {
  const { member, index } = begun
  const unknown = (why: string) => {
    const message = `Cannot follow the repair of ${member}: ${why}. It may still run: \`raft-sidecar status\` on any member shows that`
    return new CliFailure(cliExitCodes.unknownOutcome, 'repair-unknown', message)
  }
  for (;;) {
    await delay(statusEveryMs)
    const { machine, members } = await client.status().catch((error: unknown) => {
      throw unknown(messageOf(error))
    })
    if (machine === undefined) throw unknown('this node no longer reports on the application')
    if (!members.some(({ id }) => id === member))
      return { ...begun, state: 'failed', detail: 'it has left the cluster' }
    // A node that replays its log shows earlier repairs. A later repair replaces this one.
    const found = machine.repairs.find((each) => each.member === member && each.index >= index)
    if (found !== undefined && found.state !== 'running') return found
  }
}

async function acceptAnswers(client: Client, member: string | undefined): Promise<Printed> {
  const accepted = await client.acceptAnswers(given({ member })).catch(explainMissingRoute)
  const text = `Accepted the answers of ${member ?? 'all instances'} through entry ${accepted.index}.
Stopped instances continue, and keep what their present code makes of old commands.
No state was copied. Run \`raft-sidecar compare\`, or without a digest, check the states yourself.`
  return { json: accepted, text }
}

function explainMissingRoute(error: unknown): never {
  if (!(error instanceof SidecarError && error.code === 'not-found')) throw error
  const message = "This address cannot compare or repair instances. Use the node's API_LISTEN"
  throw new CliFailure(cliExitCodes.refused, error.code, message)
}

/** The commands that instances have answered differently, with those answers. What cannot be read is only named. */
export async function disputedCommands(client: Client, { machine, members }: Status) {
  const all = [
    ...(machine?.findings ?? []).flatMap(({ by, index }) => (by === 'results' ? [index] : [])),
    ...members.flatMap(({ report }) => report?.instance?.pastDifference?.index ?? []),
    ...members.flatMap(({ report }) => report?.instance?.pastDifference?.earlierIndex ?? []),
  ]
  const indexes = [...new Set(all)].sort((a, b) => a - b).slice(0, maxDisputed)
  const found = await Promise.all(
    indexes.map((index) =>
      client.commandResults(index, { timeoutMs: requestMs }).catch((error: unknown) => {
        if (error instanceof SidecarError) return whyUnread(index, error)
        throw error
      }),
    ),
  )
  return {
    commandResults: found.filter((each) => typeof each !== 'string'),
    lines: found.flatMap((each) => ['', ...(typeof each === 'string' ? [each] : answerLines(each))]),
  }
}

function whyUnread(index: number, { status, message }: SidecarError): string {
  const isRefused = status >= 400 && status < 500
  const why = isRefused ? 'ask API_LISTEN of a node, with a token that may read' : oneLine(message)
  return `Cannot show command ${index} and its answers: ${why}`
}

/** Members with the same answer share a line. */
function answerLines({ index, command, results }: CommandResults): readonly string[] {
  const membersByAnswer = new Map<string, string[]>()
  const replays: string[][] = []
  for (const { member, result, before } of results) {
    const answer = result === null ? '(no longer kept)' : oneLine(result)
    if (before === null) membersByAnswer.getOrInsert(answer, []).push(member)
    else replays.push([`  ${member} before`, oneLine(before)], [`  ${member} on the replay`, answer])
  }
  return [
    `Command ${index}: ${command === null ? '(not in the log of this node)' : oneLine(command)}`,
    ...columns([...[...membersByAnswer].map(([answer, names]) => [`  ${names.join(', ')}`, answer]), ...replays]),
  ]
}
