// Until its store has applied the floor, a leader appends no command, and nothing for the store except the floor.
// A new cluster may begin at the newest version instead.

import { floorVersion, newestVersion } from '../../../src/common/cluster-version.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import type { EntryFields } from '../../../src/server/raft/entry.ts'
import { encodeStoreCommand } from '../../../src/server/store/command.ts'
import type { World } from '../world/world.ts'

const floor = encodeStoreCommand({ op: 'version', version: floorVersion })
const newest = encodeStoreCommand({ op: 'version', version: newestVersion })

/** Call it when the node encodes an entry, which only a leader does. */
export function checkAppending(world: World, { id, store }: RaftNode, { index, kind, payload }: EntryFields): void {
  if (store.version >= floorVersion || kind === 'noop' || kind === 'configuration') return
  if (kind === 'store' && (floor.equals(payload) || (store.version === 0 && newest.equals(payload)))) return
  const entry = `${Buffer.from(payload).toString().slice(0, 80)} at ${index}`
  world.violated('entries wait for the floor', `${id} appends ${entry}, and its store has version ${store.version}`)
}
