// The first process in the namespaces of a run. Its argument is the `Order` as JSON. It ends when its standard input
// closes, and everything else ends with it.

import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildPreviousRelease } from '../../../../scripts/harness/previous-release.ts'
import { machineMs } from '../../../tools/cluster/scenarios/actor-messages.ts'
import { HistoryFile } from '../history.ts'
import { filesOf, type Order } from '../order.ts'
import { allFaults, beginsWithUpgrade, roundsOf } from '../plan.ts'
import { breakCluster } from '../run.ts'
import { Cluster } from '../site/cluster.ts'
import { findFaketime } from '../site/needs.ts'

const order = JSON.parse(String(process.argv[2])) as Order
const { seed, nodes, directory, program, receiver } = order
const files = filesOf(directory)
process.stdin.on('end', () => process.exit(130)).resume()

// This namespace began with a copy of all mounts, which would keep the disks of other tests attached.
for (const [path] of readFileSync('/proc/self/mounts', 'utf8').matchAll(/(?<= )\S+\/raft-loop-\w+\/mnt(?= )/g))
  execFileSync('sh', ['-c', 'umount --lazy "$0" || true', path], { stdio: 'ignore' })
// The disks are in memory, so that not even SIGKILL leaves them behind.
process.env.TMPDIR = join(directory, 'machines')
mkdirSync(process.env.TMPDIR)
execFileSync('mount', ['--no-mtab', '-t', 'tmpfs', 'tmpfs', process.env.TMPDIR])
// libfaketime 0.9.10 leaves two files in /dev/shm for each killed process, so the run gets its own.
if (!directory.startsWith('/dev/shm/')) execFileSync('mount', ['--no-mtab', '-t', 'tmpfs', 'tmpfs', '/dev/shm'])
writeFileSync(files.log, '')

const faults = allFaults.filter(({ name }) => order.faults.includes(name))
const isOnce = order.minutes === null
const firstProgram = beginsWithUpgrade(seed, faults, isOnce) ? (await buildPreviousRelease()).program : program
const history = new HistoryFile(files.history)
const cluster = await Cluster.start({
  seed,
  nodes,
  history,
  receiver,
  application: order.application,
  worker: order.worker,
  hasFaults: faults.length > 0,
  program: firstProgram,
  hasDisks: order.hasDisks,
  faketime: findFaketime(),
  log: (node, service, line) => appendFileSync(files.log, `${machineMs().toFixed(1)} ${node} ${service} ${line}\n`),
})
history.record('began', '', { receiver })
const startedMs = machineMs()
const tell = (line: string) => console.log(`${((machineMs() - startedMs) / 1000).toFixed(1).padStart(7)} s  ${line}`)
await breakCluster(cluster, { ...order, rounds: roundsOf(seed, faults, isOnce), tell })
process.exit()
