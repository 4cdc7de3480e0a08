// A library may bring its own copy of BullMQ, and each copy has its own default backend. This file finds the copies
// that Node.js loads, and warns of whatever still uses Redis. It cannot see a copy inside a bundle.

import Module from 'node:module'
import type * as bullmq from 'bullmq'
import { warnOnce } from './warnings.ts'

type Factory = bullmq.BackendFactory
type Copy = Partial<typeof bullmq>

/** BullMQ is a CommonJS package, so `import` also passes through these. */
interface Loader {
  readonly _cache: Readonly<Record<string, { readonly exports: unknown } | undefined>>
  readonly prototype: { exports: unknown; load(file: string): void }
}

const mainFile = /[\\/]dist[\\/]cjs[\\/]index\.js$/
const watched = new WeakSet<object>()
let current: Factory | undefined

/** Makes this the default backend of `own`, and of every other copy, now and later. */
export function moveAllCopies(own: Copy, factory: Factory): void {
  const loader = Module as unknown as Loader
  if (current === undefined) moveLaterCopies(loader)
  current = factory
  move(own)
  for (const [file, loaded] of Object.entries(loader._cache ?? {})) moveIfCopy(file, loaded?.exports)
}

function moveLaterCopies({ prototype }: Loader): void {
  const { load } = prototype
  prototype.load = function (file) {
    load.call(this, file)
    moveIfCopy(file, this.exports)
  }
}

function moveIfCopy(file: string, exports: unknown): void {
  if (!mainFile.test(file)) return
  // The folder may have any name, as after `npm install old@npm:bullmq@5`.
  const copy: Copy = Object(exports)
  if (!['Queue', 'Worker', 'QueueEvents', 'QueueKeys'].every((name) => Object.hasOwn(copy, name))) return
  if (copy.setDefaultBackendFactory !== undefined) move(copy)
  else warnOnce(`The copy of BullMQ in ${file.replace(mainFile, '')} stays on Redis. Upgrade it to BullMQ 6.`)
}

function move(copy: Copy): void {
  copy.setDefaultBackendFactory?.(current)
  const ofQueue = ({ qualifiedName }: Partial<bullmq.IQueueBackend>) =>
    `An object of the queue ${qualifiedName} uses Redis. Create it after useSidecar(), and without a backend of its own.`
  warnOfCalls(copy.RedisQueueBackend, ['execCommand', 'readEvents', 'publishEvent', 'getJobData'], ofQueue)
  warnOfCalls(copy.RedisRelayBackend, ['waitUntilReady', 'exec'], () => 'Relay uses Redis. It cannot use the cluster.')
}

/** Objects that exist already cannot be found, so they show themselves by their calls. */
function warnOfCalls(
  Backend: { prototype: object } | undefined,
  names: string[],
  warning: (backend: object) => string,
) {
  if (Backend === undefined || watched.has(Backend)) return
  watched.add(Backend)
  const methods = Backend.prototype as Record<string, (...all: unknown[]) => unknown>
  for (const name of names) {
    const method = methods[name]
    if (method === undefined) continue
    methods[name] = function (...all) {
      warnOnce(warning(this))
      return method.apply(this, all)
    }
  }
}
