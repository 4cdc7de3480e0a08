// A program that serves hooks in two workers of node:cluster, as PM2 does, and prints what each kind of hooks does.

import cluster from 'node:cluster'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createHooks, type Hooks } from '../../../../../src/js/client/hooks.ts'

const ports = process.argv.slice(2).map(Number)

async function mount(hooks: Hooks, port: number): Promise<void> {
  await once(createServer(hooks).listen(port, '127.0.0.1'), 'listening')
}

async function serve(): Promise<string[]> {
  const outcomes: string[] = []
  for (const state of [{}, { position: () => 0 }])
    for (const start of [(hooks: Hooks, port: number) => hooks.listen(port), mount]) {
      const started = start(createHooks({ apply() {}, secret: null, ...state }), ports[outcomes.length] as number)
      outcomes.push(await started.then(() => 'serves', String))
    }
  return outcomes
}

if (cluster.isPrimary) {
  const [first] = await once(cluster.fork(), 'message')
  const [second] = await once(cluster.fork(), 'message')
  console.log(JSON.stringify({ first, second }))
} else process.send?.(await serve())
