// Steers a handler of a driver through a program, and notes the effects of its steps.

import type { Driver, Scope } from '../../protocol.ts'
import type { Action, Block, Part } from './programs.ts'

export interface Effect {
  readonly name: string
  /** The worker has crashed or lost its session during the step, so the step may not be saved. */
  isInDoubt: boolean
}

export interface Run {
  readonly driver: Driver
  readonly sleepMs: number
  readonly childOf: (name: string) => object
  /** Called within the work of a step. */
  readonly onEffect: (effect: Effect) => void
}

/** Runs the block as a whole handler or branch. */
export async function steer(scope: Scope, block: Block, run: Run): Promise<void> {
  scope.end((await succeeds(scope, block, run)) ? 'return' : 'rethrow')
}

/** Rejects only if the driver does not answer. */
async function succeeds(scope: Scope, part: Part, run: Run): Promise<boolean> {
  if (part.kind === 'step') return await stepSucceeds(scope, part, run)
  if (part.kind === 'try') {
    // Like a careless handler, it also catches the errors of waits and holds.
    for (const inner of part.parts)
      if (!(await succeeds(scope, inner, run))) return await stepSucceeds(scope, { kind: 'step', name: part.undo }, run)
    return true
  }
  const call = scope.begin(part.kind, argsOf(part, run))
  if (part.kind === 'together')
    await Promise.all(
      part.branches.map(async (block) => {
        const find = () => call.scopes.find(({ given }) => given.name === block.undo)
        // A pool of threads drops a branch that has not begun when another one fails.
        await run.driver.until('a branch', () => find() ?? call.end)
        const branch = find()
        if (branch !== undefined) await steer(branch, block, run)
      }),
    )
  return (await run.driver.until(`the end of ${part.kind}`, () => call.end)).error === undefined
}

function argsOf(part: Exclude<Part, Block>, { childOf, sleepMs }: Run) {
  if (part.kind === 'together')
    return { calls: part.branches.map(({ undo }) => ({ call: 'branch', args: { name: undo } })), loose: part.isLoose }
  const { name } = part
  return part.kind === 'sleep' ? { name, duration: sleepMs } : { name, jobs: [childOf(name)] }
}

async function stepSucceeds(scope: Scope, { name, fails }: Action, { driver, onEffect }: Run): Promise<boolean> {
  const call = scope.begin('step', { name })
  await driver.until(`the step ${name}`, () => call.scopes[0] ?? call.end)
  const [work] = call.scopes
  const effect = { name, isInDoubt: true }
  if (work !== undefined) onEffect(effect)
  if (fails) work?.end('fail', { message: 'sold out', retryIn: 'never' })
  else work?.end('return')
  const { error } = await driver.until(`the end of the step ${name}`, () => call.end)
  effect.isInDoubt = (Object(error).code ?? 'job-suspended') !== 'job-suspended'
  return error === undefined
}
