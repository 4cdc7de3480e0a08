// A program that starts a machine in two workers of node:cluster, as pm2 does, and prints what each start gave.

import cluster from 'node:cluster'
import { once } from 'node:events'
import { notebook } from './notebook.ts'

if (cluster.isPrimary) {
  for (const worker of ['first', 'second']) console.log(`${worker}: ${await once(cluster.fork(), 'message')}`)
} else {
  process.send?.(await notebook.start().then(() => 'started', String))
}
