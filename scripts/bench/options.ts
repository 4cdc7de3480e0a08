// The command line of `npm run bench`. A wrong option is refused before anything is built or measured.

import { accessSync, constants, existsSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { parseArgs } from 'node:util'

const usage = `npm run bench -- [OPTIONS]
  --against DIR     another checkout with its packages installed, or a commit; it is built first; may be repeated
  --no-build        takes the checkouts of --against as they were last built
  --without A,B,…   leaves out some of floor, etcd, bullmq-adapter, bullmq, bullmq-replicas, rabbitmq and restate
                    floor is a tiny Node.js program that only writes each request to three disks
  --part PART       listeners (default), throughput (default with --load), headline, jobs, clients, machine, webhooks,
                    store, fleet, routing, zones, history, backups, tail, footprint, fail-over, log or snapshots
  --rounds N        default 12, 7 for jobs, 3 for listeners, tail and footprint, 6 for other cases,
                    50 for fail-over; four times as many halve the noise
  --json FILE       writes the results and all measurements
  --pin A/B/C/D     cores of the leader, of each follower and of the load, as taskset takes them: 0/1/2/3-5
Cases of --part listeners, the main job, in about four minutes: commands with idempotency keys go through a follower to
three listeners made with createListener; beside puts of etcd's Go client, with a watch on each member.
It takes --case, --seconds (default 3), --warm-up (default 5, for each case) and --profile:
  128:1, 128:64       bytes of a command : callers, each of which proposes one command at a time
  16384:1, 16384:64
  524288:1, 524288:64
Only for --part throughput, headline, jobs, clients, machine, webhooks, store, fleet and history:
  --load KIND       for throughput: application (one process with the client library), or plain connections that
                    send commands (default), keys, reads or batches
  --clients N,N,…   calls at a time: default 1,64,256, or 256 for each application, or 64 for other cases
  --seconds N       length of one measurement, default 1, or 2 for cases other than jobs and headline
  --profile DIR     writes CPU profiles of nodes and clients from 5 more seconds, and lists the costliest functions;
                    those of --against go into folders below DIR
  --case NAMES      some of the cases below; default: all, or the first four of jobs
  --warm-up N       seconds of load before the first round of a case, default 3
  --size N          replaces the first number in the description of a case
  --packages DIR    another BullMQ for Redis, from "npm install --prefix DIR bullmq ioredis"
  --servers DIR     where RabbitMQ and Restate are installed, default ~/.cache/raft-sidecar-bench
  --with-options    gives the jobs of the three instances a name, a group among 10,000, a unique key and attempts;
                    this leaves out RabbitMQ
--part headline compares the cases with * with the previous release, or with --against, in about ten minutes.
Cases of --load application, beside the Go client of etcd:
  every-node *        propose, with an application on every node, each through its own sidecar
  propose, follower   propose through the leader, or through a follower
  set, set-follower   kv.set
  get, get-follower   kv.get, linearizable
  connections         writes of keys over plain connections instead of the client library
Cases of --part jobs:
  128:1, 128:20, *    bytes of a job : adds at a time in each of three instances, which add and work through their own
  2048:20, 32768:4 *  sidecars; beside BullMQ on sidecars (bullmq-adapter), on one Redis, and on a Redis whose adds
                      wait for one of two replicas; and beside a quorum queue on three nodes of RabbitMQ
  in-a-row *          those four cases on the same nodes, 5 seconds each: memory of the largest node
  memory              120 seconds after those loads, and before them: anonymous memory of every system's largest server
  idle *              30 jobs per second, after the warm-up: time from adding to the start
  cold *              the same for the first 90 jobs of new servers and instances, in half as many rounds
  low-rate *          10 jobs per second, after the warm-up: CPU time and wake-ups; then the same for a second at rest
  drain *             300,000 waiting jobs, which one worker runs
  backlog             1,000,000 waiting jobs beside 1,000, or beside --against: memory, and the cost of one more
  children            10,000 children of one parent, beside as many plain jobs
  turns               1,000,000 waiting jobs in 100 fair groups: the starts until a new group has its first
  five-steps          workflows of five steps, which three instances add, run and await; beside three nodes of Restate
  many-steps          1,000 steps in one workflow, beside a tenth of them: CPU time of the nodes and the worker
  messages            100,000 workflows in waitForAny, beside waitFor: memory, and entries of the log in 10 seconds
  empty *             a node without data: time until it is ready, and its memory
--part clients compares the clients for Go * and Python with that for TypeScript: adding jobs, and working them too.
Cases of --part machine, with an instance on every node:
  counter             a thousand counters on defineMachine, beside those on createHooks and on three nodes of Restate
  low-rate            10 commands per second for those counters, after the warm-up: CPU time and wake-ups
  entries             100,000 entries and as many timers in the state, beside 1,000; and a snapshot of that state
  transfers           1,000,000 wallets: atomic beside plain, and plain beside --against, without snapshots; then the
                      longest wait of a call during a snapshot, in a quarter as many rounds
  commands            1,000,000 wallets beside 1,000, without nodes: CPU time of a transfer; and a scan of 10,000
  loading             1,000,000 wallets, without nodes: the heap that loading their snapshot needs, beside the state
Cases of --part webhooks, with an instance on every node:
  every-node          as for --load application: commands per second with APP_URL, and memory
  delivered           one proposal at a time with wait=delivered, beside APP_URL here and in --against
  disk                1,000,000 commands, in a third as many rounds: disk with listeners, beside no application
  pauses              500 ms for each automatic snapshot: the most instances that pause at once
Cases of --part zones, which times calls through a follower, with delays between the nodes, in about three minutes.
It takes --case, --servers, --seconds (default 0.7) and --warm-up (default 1.5):
  proposal            a command, until its result; beside a put of etcd and a virtual object of Restate
  webhook             a command, until it reaches the application of the other follower; beside a watch of etcd
  write, read         kv.set, and a linearizable kv.get; beside etcd
  start               a job, until it starts at the other follower; beside RabbitMQ and Restate
  result              the same, until the caller has its result; beside Restate
  write-12, add-12    kv.set, and adding a job, with four callers on each node
Cases of --part store:
  expiry              1,000,000 expiring keys, of which none is due
  locks               10,000 idle locks, ten in each session
  watches             1,000 watches of one prefix, with writes outside it and inside it
Cases of --part fleet, which has five voters:
  connections         15 more members, beside none, while plain connections send commands to the leader
  application         15 more members, beside none, while one application proposes through the leader
  idle                15 more members, beside none: CPU time without any load
  join                100 MB of keys: time until a new node stands by
Cases of --part history, with regular backups, in about four minutes:
  commands            commands per second while past segments are kept, in three times as many rounds
  start               1,024 MiB of past segments: time of a start, in three times as many rounds
  restore             100,000 commands, beside ten times as many: time and memory of restore --until
Cases of --part backups, with 100 commands of 200 bytes for each second of log. It takes --case and --size:
  save                60 minutes of log, beside ten times as much: time and memory of snapshot --log-only
  serve               60 minutes of log times ten, beside one minute: the node's CPU time to serve one more minute,
                      which it has already compacted
  restore             60 minutes of log: restore DIR, beside restore --until on the node's own files
Cases of --part routing, which counts failed requests through HAProxy, nginx and Caddy, and takes --case and --size:
  faults              a transfer, and the leader's node or application restarts, is killed, frozen or cut off; also for
                      how long events() still names a leader; about three minutes for each round
  transferred         the leader's application dies, right after a transfer has made its node the leader
  replay              60 seconds of replay, after the leader's application has restarted
Cases of --part tail, which times 200 writes per second through a follower, during an event and 3.5 seconds after it.
It takes --case, --size (in MB), --warm-up (default 7) and --profile, which repeats each event once more:
  empty               an empty store for --seconds (default 26, which includes a regular snapshot); beside etcd
  backup              300 MB of keys: "raft-sidecar snapshot FILE" through the leader; beside "etcdctl snapshot save"
  rejoin              300 MB of keys: the other follower starts empty, until it answers a read; beside etcd
  snapshot            50 MB in a machine: a snapshot of the instance that gets the writes
  compare             50 MB in a machine: "raft-sidecar compare"
Cases of --part footprint, with a listener on every node. It takes --case, --size, --seconds and --warm-up:
  node                the default, in about ten minutes: fresh clusters after --warm-up (default 180) idle seconds, at 10
                      and at 200 commands per second for --seconds (default 15), and after a burst; beside etcd
  idle                only the idle clusters. Node.js returns memory after two minutes, so try --warm-up 30 too
  hour                60 minutes at 10 commands per second: memory, and pauses of over 50 ms
Only for --part zones and clients; with either option, the clients get both delays and use a follower:
  --hop-ms N        time of a message from one node to another, default 0.75
  --sync-ms N       time of each fsync, default 2
Only for --part log and snapshots:
  --writes N        default 500,000 commands of 128 bytes, or 100,000 keys of 1 KiB`

const declared = {
  help: { type: 'boolean' },
  against: { type: 'string', multiple: true, default: [] as string[] },
  'no-build': { type: 'boolean' },
  'with-options': { type: 'boolean', default: false },
  without: { type: 'string' },
  part: { type: 'string' },
  rounds: { type: 'string' },
  json: { type: 'string' },
  load: { type: 'string' },
  clients: { type: 'string' },
  seconds: { type: 'string' },
  pin: { type: 'string' },
  profile: { type: 'string' },
  case: { type: 'string' },
  size: { type: 'string' },
  packages: { type: 'string' },
  servers: { type: 'string', default: join(homedir(), '.cache/raft-sidecar-bench') },
  'warm-up': { type: 'string' },
  'hop-ms': { type: 'string' },
  'sync-ms': { type: 'string' },
  writes: { type: 'string' },
} as const

const optionalSystems = ['floor', 'etcd', 'bullmq-adapter', 'bullmq', 'bullmq-replicas', 'rabbitmq', 'restate']
const partsWithoutLoad = ['fail-over', 'log', 'snapshots']
const optionsOfLoad = [
  'load',
  'clients',
  'seconds',
  'profile',
  'case',
  'warm-up',
  'size',
  'packages',
  'servers',
  'with-options',
]
const optionsOfDelays = ['hop-ms', 'sync-ms']
const unusedByZones = ['load', 'clients', 'profile', 'size', 'packages', 'with-options']
const unusedByTail = ['load', 'clients', 'packages', 'servers', 'with-options', 'writes']
const unusedByRouting = ['pin', ...optionsOfLoad.filter((name) => name !== 'case' && name !== 'size')]

export function readOptions(args: string[]) {
  const { values, tokens } = parse(args)
  const part = values.part ?? (values.load === undefined ? 'listeners' : 'throughput')
  const options = { ...values, part, load: values.load ?? 'commands' }
  if (options.help) {
    console.log(usage)
    process.exit()
  }
  const unused = unusedBy(options.part)
  for (const token of tokens) {
    if (token.kind === 'option' && unused.includes(token.name))
      refuse(`--${token.name}: it has no effect on --part ${options.part}`)
  }
  for (const name of listOf(options.without ?? '')) oneOf('without', name, optionalSystems)
  for (const given of options.against) {
    if (existsSync(given) && !existsSync(join(given, 'package.json')))
      refuse(`--against ${given}: it has no package.json, so it is not a checkout`)
  }
  if (options.json !== undefined && !canWrite(resolve(options.json)))
    refuse(`--json ${options.json}: it is not a file in a directory that you can write to`)
  return options
}

function unusedBy(part: string): readonly string[] {
  if (part === 'zones') return unusedByZones
  if (part === 'listeners') return [...optionsOfDelays, ...unusedByTail, 'size']
  if (part === 'tail' || part === 'footprint') return [...optionsOfDelays, ...unusedByTail]
  if (part === 'clients') return []
  if (part === 'routing' || part === 'backups') return [...optionsOfDelays, ...unusedByRouting]
  return partsWithoutLoad.includes(part) ? [...optionsOfDelays, ...optionsOfLoad] : optionsOfDelays
}

function parse(args: string[]) {
  try {
    return parseArgs({ args, options: declared, tokens: true })
  } catch (error) {
    return refuse(`these arguments: ${(error as Error).message.replace(/\.$/, '')}`)
  }
}

function canWrite(file: string): boolean {
  try {
    accessSync(existsSync(file) ? file : dirname(file), constants.W_OK)
    return !statSync(file, { throwIfNoEntry: false })?.isDirectory()
  } catch {
    return false
  }
}

/** The items of a list with commas. */
export function listOf(text: string): string[] {
  return text.split(',').flatMap((item) => item.trim() || [])
}

export function oneOf<Name extends string>(option: string, given: string, known: readonly Name[]): Name {
  return known.find((name) => name === given) ?? refuse(`--${option} ${given}: choose from ${known.join(', ')}`)
}

export function positive(option: string, text: string): number {
  const number = Number(text)
  return number > 0 && Number.isFinite(number) ? number : refuse(`--${option} ${text}: it is not a positive number`)
}

export function positiveOrZero(option: string, text: string): number {
  return text === '0' ? 0 : positive(option, text)
}

export function count(option: string, text: string): number {
  const number = positive(option, text)
  return Number.isInteger(number) ? number : refuse(`--${option} ${text}: it is not a whole number`)
}

export function refuse(what: string): never {
  console.error(`Cannot use ${what}. "npm run bench -- --help" describes the options.`)
  process.exit(64)
}
