// A sandboxed processor runs in a process or thread of its own, where a new `Queue` would connect to Redis. So each
// sandbox loads `raft-sidecar/bullmq/register` first, with the options of its parent.

import { createRequire } from 'node:module'
import type { WorkerOptions } from 'bullmq'
import type { SidecarOptions } from './options.ts'

const variable = 'RAFT_SIDECAR_BULLMQ'

export function inheritedOptions(): SidecarOptions {
  const inherited = process.env[variable]
  if (inherited !== undefined) return JSON.parse(inherited)
  const token = process.env.API_TOKEN
  return token ? { token } : {}
}

/** `worker` is the worker's own copy of its options. It reads these two only if it has a sandbox. */
export function passToSandboxes(worker: Partial<WorkerOptions>, options: SidecarOptions): void {
  const field = worker.useWorkerThreads ? 'workerThreadsOptions' : 'workerForkOptions'
  const given: { readonly execArgv?: string[] | undefined; readonly env?: unknown } = worker[field] ?? {}
  const get = () => {
    const register = registerPath()
    if (register === null) return given
    // The port of the debugger is in use by this process.
    const inherited = process.execArgv.map((argument) => argument.replace(/^(--inspect[\w-]*)(=.*)?$/, '$1=0'))
    const { env = process.env } = given
    // A thread with SHARE_ENV has the variables of this process.
    if (typeof env === 'symbol') process.env[variable] = JSON.stringify(options)
    return {
      ...given,
      execArgv: [...(given.execArgv ?? inherited), '--require', register],
      env: typeof env === 'symbol' ? env : { ...(env as object), [variable]: JSON.stringify(options) },
    }
  }
  // It is not enumerable, so that a log of the options shows neither the token nor the environment.
  Object.defineProperty(worker, field, { get, enumerable: false, configurable: true })
}

/** Null in a bundle that runs without its packages. */
function registerPath(): string | null {
  try {
    return createRequire(import.meta.url).resolve('raft-sidecar/bullmq/register')
  } catch {
    return null
  }
}
