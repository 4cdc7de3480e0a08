// An application with a machine, workflows and failing jobs, as a user of release 0.12 has written it: without `atomic`
// and without a `version`. Each step appends a line with its job and its name to the file ORDERS.effects.

import { javascript } from './applications.ts'

export interface ShopRelease {
  /** The machine has `version: 2`. */
  readonly raisesMachine?: boolean
  /** The step `charge` of the workflow `renamed` is called `pay`. */
  readonly renamesStep?: boolean
  /** The workflows have `version: 2`, and keep the jobs of version 1 on their paths. */
  readonly repairsWorkflows?: boolean
}

export const shop = ({ raisesMachine = false, renamesStep = false, repairsWorkflows = false }: ShopRelease) =>
  javascript(`
import { appendFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { createClient, JobError } from 'raft-sidecar/client'
import { defineMachine } from 'raft-sidecar/machine'
const repairs = ${repairsWorkflows}
const isOutageOver = () => existsSync(dirname(ORDERS) + '/outage-over')
const raft = createClient()

const refuseMail = () => {
  throw new JobError('no such address', { retryIn: 'never' })
}
raft.queue('mails').work(refuseMail, { slots: 200, onError() {} })

async function order({ id, data: kind }, { step, waitFor, saved, version }) {
  const run = (name) => step(name, () => appendFileSync(ORDERS + '.effects', id + ' ' + name + '\\n'))
  const wait = (name) => waitFor(name, { timeout: '1d' })
  const decline = () => {
    throw new Error('declined')
  }
  if (kind === 'quick') {
    await run('charge')
  } else if (kind === 'plain' || kind === 'renamed') {
    await run(${renamesStep} && kind === 'renamed' && !(repairs && version < 2) ? 'pay' : 'charge')
    await wait('go')
  } else if (kind === 'invoiced') {
    await step('card', decline).catch(() => run('invoice'))
    if (!isOutageOver()) throw new JobError('the carrier is down', { retryIn: '1d' })
  } else if (kind === 'card-works-again') {
    if (repairs && saved('invoice')) await run('invoice')
    else await (isOutageOver() ? run('card') : step('card', decline)).catch(() => run('invoice'))
    await wait('go')
  } else if (kind === 'parallel') {
    await Promise.all([run('charge'), run('reserve').then(() => wait('go')).then(() => run('pack'))])
  } else if (kind === 'refunded') {
    try {
      const pack = () => wait('go').then(() => (repairs && saved('refund') ? null : run('pack')))
      await Promise.all([pack(), step('charge', decline, { attempts: 1 })])
    } catch {
      await run('refund')
      return await wait('closed')
    }
  }
  await run('ship')
}
raft.queue('orders').work(order, { slots: 10, onError() {}, ...(repairs && { version: 2 }) })

const machine = await defineMachine({
  ${raisesMachine ? 'version: 2,' : ''}
  state: () => ({ orders: [], refusals: 0 }),
  commands: {
    order: (state, name) => void state.orders.push(name),
    refuse(state) {
      state.refusals++
      throw new Error('refused')
    },
  },
}).start({ port: Number(PORT) })
// On a busy machine, the other nodes may need longer to start than a watch waits.
await machine.read(() => null, { timeoutMs: 120_000 })
for await (const state of machine.watch((state, { version }) => ({ ...state, version }))) save(state)`)
