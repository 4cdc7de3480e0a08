// One instance that adds workflows of five steps, runs them, and awaits their results. Its arguments are the checkout,
// the port of its sidecar, the slots of its worker, and optionally its version.

import assert from 'node:assert/strict'
import { callerOf, runSteps } from './caller.ts'
import { builtClient, serve } from './serve.ts'

const [checkout = '', port, slots, version] = process.argv.slice(2)
const queue = builtClient(checkout, Number(port)).queue<number, number>('workflows')
const options = { slots: Number(slots), ...(version !== undefined && { version: Number(version) }) }
await queue.work(({ data }, { step }) => runSteps(data, step), options).ready

await serve(callerOf(async () => assert.equal(await queue.result((await queue.add(5)).id), 5)))
