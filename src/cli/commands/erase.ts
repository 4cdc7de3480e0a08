// `snapshot --erase` begins an erasure, and follows it until it is complete or needs an operator.

import { setTimeout as sleep } from 'node:timers/promises'
import { unreadQueue } from '../../common/workflow.ts'
import type { Client, Erasure } from '../../js/client/client.ts'
import { cliExitCodes } from '../exit-codes.ts'
import { usageError } from '../failure.ts'
import type { Printed } from '../sidecar-call.ts'

const pollMs = 250
/** How long the command waits for a change. A member that seems to need an operator may only be restarting. */
const patienceMs = { stuck: 5000, working: 10 * 60_000 }

const complete = `Erased: no member's data directory holds what was deleted before this command.
Earlier backups still hold it, and their log files hold every value that was ever written, however briefly.
Delete those files and their copies when you may. Take a new backup now, because a restore can no longer go on from an earlier one.
The unread messages of a deleted job are still stored, as jobs of ${unreadQueue} or of the queue that onUnread names.`

export async function* eraseCluster(client: Client, file: string | undefined): AsyncGenerator<Printed> {
  if (file !== undefined) throw usageError('--erase takes no file: erase first, and then take a backup')
  const { index } = await client.erase()
  yield { text: `The erasure is entry ${index}. The members complete it even if this command ends.` }
  let last = { lines: [] as readonly string[], sinceMs: performance.now() }
  for (; ; await sleep(pollMs)) {
    const erasure = await client.erasure(index)
    const { holders } = erasure
    if (holders.length === 0) return yield { json: erasure, text: complete }
    const lines = holders.map(({ id, reason }) => `Waiting for ${id}: ${reason}`)
    const news = lines.filter((line) => !last.lines.includes(line))
    if (news.length > 0) yield { text: news.join('\n') }
    if (news.length > 0 || lines.length !== last.lines.length) last = { lines, sinceMs: performance.now() }
    const state = holders.every(({ remedy }) => remedy !== null) ? 'stuck' : 'working'
    if (performance.now() - last.sinceMs >= patienceMs[state])
      return yield { json: erasure, text: incomplete(erasure), exitCode: cliExitCodes.refused }
  }
}

function incomplete({ holders }: Erasure): string {
  const lines = holders.map(({ id, reason, remedy }) => `- ${id}: ${reason}. ${remedy ?? 'Give it more time'}.`)
  return ['Not erased yet. These may still hold deleted data:', ...lines, 'Then run this command again.'].join('\n')
}
