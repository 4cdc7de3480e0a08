// A service with `defineMachine`: the bank and its customers. A command of a machine does not know its index. So the
// web server is a proxy before the machine's own port, and records what passes.

import { once } from 'node:events'
import { type IncomingMessage, request as send } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { SidecarError } from '../../../../../src/js/machine/machine.ts'
import { call, clientOptions, history, lane, node, random } from '../calls.ts'
import { hooksPort, openingBalances } from '../settings.ts'
import { bank } from './bank.ts'
import { deliveryOf, hangOrFail, type PostedBatch, type Routes } from './server.ts'

type Bank = Awaited<ReturnType<typeof bank.start>>

const address = { host: '127.0.0.1', port: hooksPort + 1 }

export async function machine(): Promise<Routes> {
  void serveCustomers(await bank.start({ ...clientOptions, ...address, secret: null }))
  let position = 0
  history.record('restored', node, { index: position })
  return {
    async handle(request, response) {
      const { method, url: path, headers } = request
      const body = await buffer(request)
      if (path === '/raft/apply') await hangOrFail()
      const [answer] = (await once(send({ ...address, method, path, headers }).end(body), 'response')) as [
        IncomingMessage,
      ]
      const bytes = await buffer(answer)
      if (path === '/raft/apply' && answer.statusCode === 200) {
        const batch: PostedBatch = JSON.parse(String(body))
        recordCounts(batch, JSON.parse(String(bytes)).results)
        position = batch.commands.at(-1)?.index ?? position
      } else if (method === 'PUT' && answer.statusCode === 204) {
        position = Number(headers['raft-position'])
        history.record('restored', node, { index: position })
      }
      response.writeHead(answer.statusCode ?? 502, answer.headers).end(bytes)
    },
    position: () => position,
  }
}

function recordCounts({ commands }: PostedBatch, results: readonly { readonly value: number }[]): void {
  for (const [i, posted] of commands.entries()) {
    const { call: name, args: command } = Object(posted.command)
    const value = results[i]?.value ?? 0
    if (name === 'count')
      history.record('applied', node, {
        ...deliveryOf({ ...posted, command }),
        count: Math.abs(value),
        isWrong: value < 0,
      })
  }
}

/** After the last transfer, it waits until the timers have paid all holds. */
async function serveCustomers(running: Bank): Promise<void> {
  await Promise.all([lane(500, () => transfer(running)), lane(500, () => audit(running))])
  while ((await audit(running))?.heldCents !== 0) await pause(250)
  history.record('quiet', node, {})
}

function transfer(running: Bank): Promise<unknown> {
  const [from = 0, to = 0] = random.shuffled([...openingBalances.keys()])
  const input = { from, to, cents: 1 + random.below(600), holdMs: random.chance(0.5) ? 0 : 1 + random.below(3000) }
  return call('transfer', input, (options, id) => running.transfer({ id, ...input }, options).catch(asRefusal))
}

/** A transfer that has thrown is known to have no effect. Its outcome is not open, as that of a timeout is. */
function asRefusal(error: unknown) {
  if (error instanceof SidecarError && error.code === 'command-failed') return { number: null, fee: 0 }
  throw error
}

function audit(running: Bank) {
  return call('audit', null, (options) =>
    running.read(({ balances, holds, transfers, fee }, { version }) => {
      const heldCents = [...holds.values()].reduce((sum, hold) => sum + hold.cents + hold.fee, 0)
      return { balances, heldCents, transfers, fee, version }
    }, options),
  )
}
