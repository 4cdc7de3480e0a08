// One instance that adds workflows of five steps, runs them, and awaits their results. Its arguments are the checkout,
// the port of its sidecar, and the slots of its worker.

import assert from 'node:assert/strict'
import { callerOf, runSteps } from './caller.ts'
import { builtClient, serve } from './serve.ts'

const [checkout = '', port, slots] = process.argv.slice(2)
const queue = builtClient(checkout, Number(port)).queue<number, number>('workflows')
// An earlier release, as in `--against`, does the same work only with this version.
const options = { slots: Number(slots), version: 1 }
await queue.work(({ data }, { step }) => runSteps(data, step), options).ready

await serve(callerOf(async () => assert.equal(await queue.result((await queue.add(5)).id), 5)))
