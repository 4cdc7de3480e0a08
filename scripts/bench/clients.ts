// The clients for TypeScript, Go and Python in turns, on one cluster. Each has a program with the same three functions.

import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { compiledDirectory, project } from '../build/compile.ts'
import { cpuMs } from '../harness/process-usage.ts'
import { Cluster } from './cluster.ts'
import { Program } from './program.ts'
import type { QueueUser } from './programs/queue-user.ts'
import { builtClient } from './programs/serve.ts'
import { type Figures, type Measurement, measureInTurn, type Turns } from './rounds.ts'
import { inScope } from './scope.ts'
import type { System } from './systems.ts'

type User = Program<QueueUser>
type Start = (port: number, queue: string) => User | Promise<User>

interface Subject {
  readonly name: string
  readonly adder: User
  readonly worker: User
  /** Adds to a queue without a worker. */
  readonly filler: User
}

const programs = join(import.meta.dirname, 'programs')
const unworked = 'unworked'

export function measureClients(
  system: System,
  slots: number,
  { rounds, forMs, warmUpMs }: Turns,
  only?: readonly string[],
): Promise<Measurement[]> {
  return inScope(async (own) => {
    const clients = [...installedClients()].filter(([name]) => only?.includes(name) ?? true)
    const cluster = own(await Cluster.start(system))
    const { apiPort } = await (system.delays === undefined ? cluster.leader() : cluster.follower())
    const backlog = own(builtClient(project, apiPort)).queue(unworked)
    const subjects: Subject[] = []
    for (const [name, start] of clients) {
      const queue = name.replace(' ', '-')
      const user = async (queue: string) => own(await start(apiPort, queue))
      const subject = { name, adder: await user(queue), worker: await user(queue), filler: await user(unworked) }
      await subject.worker.call('work', slots)
      subjects.push(subject)
    }

    async function add({ filler }: Subject, forMs: number): Promise<Figures> {
      const beforeMs = cpuMs(filler.pid)
      const { requests, perSecond } = await filler.call('add', { callers: slots, forMs })
      const figures = { 'added/s': perSecond, 'adder µs': (1000 * (cpuMs(filler.pid) - beforeMs)) / requests }
      // The next client must find the store as this one did.
      await backlog.delete()
      await cluster.settle()
      return figures
    }

    const cases = new Map([
      [`add, ${slots}`, add],
      [`add and work, ${slots}`, (subject: Subject, forMs: number) => addAndWork(subject, slots, forMs)],
    ])
    await measureInTurn(subjects, cases, 1, (subject, measure) => measure(subject, warmUpMs / cases.size))
    return await measureInTurn(subjects, cases, rounds, (subject, measure) => measure(subject, forMs))
  })
}

async function addAndWork({ adder, worker }: Subject, slots: number, forMs: number): Promise<Figures> {
  const before = { adder: cpuMs(adder.pid), worker: cpuMs(worker.pid), ms: performance.now() }
  const { requests, perSecond } = await adder.call('add', { callers: slots, forMs })
  await worker.call('finish', requests)
  return {
    'done/s': (1000 * requests) / (performance.now() - before.ms),
    'added/s': perSecond,
    'adder µs': (1000 * (cpuMs(adder.pid) - before.adder)) / requests,
    'worker µs': (1000 * (cpuMs(worker.pid) - before.worker)) / requests,
  }
}

/** TypeScript comes first, because the others are compared with it. */
function installedClients(): ReadonlyMap<string, Start> {
  const clients = new Map<string, Start>()
  clients.set('typescript', (port, queue) => Program.start('queue-user', [project, port, queue]))

  const built = join(compiledDirectory, 'bench-queue-user')
  const go = spawnSync('go', ['build', '-buildvcs=false', '-o', built, '.'], {
    cwd: join(programs, 'go'),
    stdio: ['ignore', 2, 2],
  })
  if (go.status === 0) clients.set('go', (port, queue) => new Program(built, [port, queue]))
  else console.log('Go is left out because its program cannot be built: run "apt-get install golang-go"')

  // A launcher such as pyenv's would need more of the environment.
  const python = spawnSync('python3', ['-c', 'import sys; print(sys.executable)'], { encoding: 'utf8' })
  if (python.status !== 0) console.log('Python is left out because it is not installed: run "apt-get install python3"')
  for (const manner of python.status === 0 ? ['asyncio', 'threads'] : []) {
    const env = { PYTHONPATH: join(project, 'src/python'), PYTHONDONTWRITEBYTECODE: '1' }
    const script = join(programs, 'queue_user.py')
    clients.set(
      `python ${manner}`,
      (port, queue) => new Program(python.stdout.trim(), [script, manner, port, queue], env),
    )
  }
  return clients
}
