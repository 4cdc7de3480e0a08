// Gives the code that delivers commands to the application (by hooks or to a listener) access to the node's log, store
// and snapshots.

import { lastUnskipped } from '../../store/listeners.ts'
import { instanceRules } from '../application/rules.ts'
import type { DeliverySource, ListenerSource } from '../ports.ts'
import type { Core } from '../shared/core.ts'
import type { Parts } from './parts.ts'

/** Returns the view of this node from which commands and snapshots are delivered to the application. */
export function deliverySource(core: Core, parts: Parts): DeliverySource & ListenerSource {
  const { reads, storeApplier, listeners } = parts
  return {
    beginning: core.beginning,
    get kept() {
      return core.kept
    },
    rules: instanceRules(core, parts),
    read: (from, through, maxBytes) => core.readLog(from, through, maxBytes),
    get firstIndex() {
      return core.firstIndex
    },
    get commandBeforeLog() {
      return listeners.commandBeforeLog
    },
    get unskippedBeforeLog() {
      const command = listeners.commandBeforeLog
      // A later skip replaces the store's record of an earlier one.
      const restored = command && lastUnskipped(core.restoredListeners ?? core.store.listeners, command)
      return restored && lastUnskipped(core.store.listeners, restored)
    },
    hasAllCommandsAfter: (index) => listeners.hasAllCommandsAfter(index),
    otherListeners: () => listeners.others(),
    get savedCommitIndex() {
      return core.options.storage.savedCommitIndex
    },
    openSnapshot: async () => {
      await storeApplier.loaded()
      if (core.state === 'stopped') return null
      const { storage } = core.options
      // Prefer the restored cluster's first snapshot if no snapshot holds application state. Only that first snapshot
      // has the commands from before the restore.
      return (!storage.hasApplicationState && (await core.kept?.openSnapshot())) || (await storage.openSnapshot())
    },
    isSkipped: (index) => core.store.skips.skipOf(index) !== null || core.loadedKept?.skipped.has(index) === true,
    isHeld: (index) => core.store.skips.holdOf(index) !== null,
    confirmCommitted: () => reads.barrier('store', Number.POSITIVE_INFINITY, 'read-index'),
    get store() {
      return core.store
    },
  }
}
