// The state before the first command of a cluster, as a snapshot holds it.

import type { StoredSnapshot } from '../node/ports.ts'
import { encodeEmptyPart } from '../storage/snapshots/application-part.ts'
import { encodeStore, type NextTurn } from '../store/snapshot.ts'
import { Store } from '../store/store.ts'

/** Returns the snapshot parts of an empty store and an empty application at position 0. */
export function emptyState(nextTurn: NextTurn): Pick<StoredSnapshot, 'store' | 'application'> {
  return {
    store: () => encodeStore(new Store(() => '', null).copy(), nextTurn),
    application: encodeEmptyPart,
  }
}
