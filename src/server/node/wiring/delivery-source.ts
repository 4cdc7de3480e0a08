// What delivery and a listener read from the node.

import { instanceRules } from '../application/rules.ts'
import type { DeliverySource, ListenerSource } from '../ports.ts'
import type { Core } from '../shared/core.ts'
import type { Parts } from './parts.ts'

export function deliverySource(core: Core, parts: Parts): DeliverySource & ListenerSource {
  const { reads, storeApplier, listeners } = parts
  return {
    beginning: core.beginning,
    rules: instanceRules(core, parts),
    read: (from, through, maxBytes) => core.readLog(from, through, maxBytes),
    get firstIndex() {
      return core.firstIndex
    },
    get commandBeforeLog() {
      return listeners.commandBeforeLog
    },
    hasAllCommandsAfter: (index) => listeners.hasAllCommandsAfter(index),
    get savedCommitIndex() {
      return core.options.storage.savedCommitIndex
    },
    openSnapshot: async () => {
      await storeApplier.loaded()
      return core.state === 'stopped' ? null : await core.options.storage.openSnapshot()
    },
    isSkipped: (index) => core.store.skips.skipOf(index) !== null,
    isHeld: (index) => core.store.skips.holdOf(index) !== null,
    confirmCommitted: () => reads.barrier('store', Number.POSITIVE_INFINITY, 'read-index'),
    get store() {
      return core.store
    },
  }
}
