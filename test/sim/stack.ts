// What whole-stack histories add to each node: the real HTTP API, and the real delivery over HTTP. See whole/.

import type { FatalError } from '../../src/server/base/errors.ts'
import type { RaftNode } from '../../src/server/node/node.ts'
import type { Clock, HookReceiver, Listener } from '../../src/server/node/ports.ts'
import type { CacheFileOptions } from '../../src/server/storage/small-files/cache-file.ts'
import type { DurableStorage } from '../../src/server/storage/storage.ts'
import type { Member } from './member.ts'
import type { Owner } from './world/world.ts'

export interface Stack {
  /** Called by each process of a node, when its storage is open. */
  open(member: Member, process: NodeProcess): Promise<Sidecar>
  /** Called before the process of the node ends. */
  losesPower(member: Member): void
}

export interface NodeProcess {
  readonly owner: Owner
  readonly clock: Clock
  readonly storage: DurableStorage
  readonly files: CacheFileOptions
  readonly onFatal: (error: FatalError) => void
}

/** The parts around the node in one process. */
export interface Sidecar {
  readonly delivery: HookReceiver | null
  readonly listener: Listener | null
  /** Starts the node, and then its API. */
  start(node: RaftNode): Promise<void>
  /** Stops the node, its API and its delivery. */
  stop(timeoutMs: number): Promise<void>
}
