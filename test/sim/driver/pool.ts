// Runs histories in several processes at the same time, until `onReport` returns false.

import { type ChildProcess, fork } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { compiledPath, compilePrograms, type Patch } from '../../../scripts/build/compile.ts'
import type { AnyFaultKind } from '../seed.ts'
import type { Order, Report } from '../worker.ts'

export interface PoolOptions {
  readonly seeds: readonly number[]
  readonly jobs: number
  readonly without?: readonly AnyFaultKind[]
  /** Changes to production code, only for these processes. */
  readonly patches?: readonly Patch[]
  /** Returns false to stop the run. */
  readonly onReport: (report: Report) => boolean
}

/**
 * Seeds that a worker gets at a time. More would waste work when the run stops early. With fewer, workers would often
 * wait for the next seeds.
 */
const seedsPerOrder = 4

/**
 * The same code meets objects of ever new layouts, so V8 optimises it again and again. This makes that cheaper. Give
 * these flags only on a command line, because V8 may crash if the first one changes while its optimiser runs.
 */
const lessInlining = ['--max-inlined-bytecode-size=60', '--max-inlined-bytecode-size-cumulative=100']

/** Every core has a worker already, so helper threads would only add cost. */
const engineFlags = [...lessInlining, '--single-threaded-gc', '--min-semi-space-size=16', '--no-flush-bytecode']

/** Rejects when a worker process ends unexpectedly, or when `onReport` throws. */
export async function runSeeds(options: PoolOptions): Promise<void> {
  const { patches = [] } = options
  const worker = 'test/sim/worker.ts'
  if (patches.length === 0) return await runWorkers(compiledPath(worker), options)
  // Each run has a folder of its own, so that programs with different bugs can run at the same time.
  const variant = `simulator-${randomUUID()}`
  try {
    await compilePrograms([worker], { patches, variant })
    await runWorkers(compiledPath(worker, variant), options)
  } finally {
    await rm(compiledPath('', variant), { recursive: true, force: true })
  }
}

async function runWorkers(program: string, options: PoolOptions): Promise<void> {
  const waiting = [...options.seeds].reverse()
  const workers = new Set<ChildProcess>()
  await new Promise<void>((resolve, reject) => {
    const finish = (error: Error | null) => {
      for (const worker of workers) worker.kill('SIGKILL')
      workers.clear()
      if (error === null) resolve()
      else reject(error)
    }
    for (let job = 0; job < options.jobs; job++) {
      const worker = fork(program, [], { execArgv: engineFlags, stdio: ['ignore', 'inherit', 'pipe', 'ipc'] })
      workers.add(worker)
      let stderr = ''
      let pending = 0
      const order = () => {
        const seeds = waiting.splice(-seedsPerOrder).reverse()
        pending = seeds.length
        if (seeds.length > 0) {
          worker.send({ seeds, without: options.without ?? [] } satisfies Order)
          return
        }
        workers.delete(worker)
        worker.disconnect()
        if (workers.size === 0) finish(null)
      }
      worker.stderr?.on('data', (data: Buffer) => {
        stderr = `${stderr}${data}`.slice(-4000)
      })
      worker.on('message', (report: Report) => {
        if (!workers.has(worker)) return
        try {
          if (!options.onReport(report)) finish(null)
          else if (--pending === 0) order()
        } catch (error) {
          finish(error as Error)
        }
      })
      worker.on('exit', (code) => {
        if (workers.has(worker)) finish(new Error(`A process of the simulator ended with ${code}:\n${stderr}`))
      })
      order()
    }
  })
}
