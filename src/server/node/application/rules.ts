// What delivery must know about versions, findings and repairs, from the store and from this node's results.

import { versionAt } from '../../store/application.ts'
import type { Readers } from '../applying/readers.ts'
import type { InstanceRules } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import { type CopyParts, recordCopy } from './copies.ts'
import type { OwnResults } from './own-results.ts'

type Uses = CoreWith<'gate' | 'members' | 'store', 'storage'>

interface Parts extends CopyParts {
  readonly readers: Readers
  readonly ownResults: OwnResults
}

export function instanceRules(core: Uses, parts: Parts): InstanceRules {
  const { readers, ownResults } = parts
  return {
    member: core.options.id,
    recordCopy: (snapshot) => recordCopy(core, parts, snapshot),
    versionAt: (index) => versionAt(core.store.application, index),
    get isSetAside() {
      return core.gate.isClosed
    },
    get stoppedAt() {
      return ownResults.stoppedAt
    },
    get digestIndex() {
      return core.store.application.digestIndex
    },
    get place() {
      const earlier = core.members.filter(({ id }) => id < core.options.id).length
      return earlier / Math.max(core.members.length, earlier + 1)
    },
    get replayedDigest() {
      return ownResults.digest.wanted
    },
    digested: (taken) => ownResults.digest.digested(taken),
    get repair() {
      // While the store replays the log, it passes repairs that have ended long ago.
      const repair = readers.isCaughtUp ? core.gate.orderedSnapshot : null
      const snapshotIndex = core.options.storage.newestSnapshot?.lastIncluded.index ?? 0
      return repair && { index: repair.index, hasSnapshot: snapshotIndex >= repair.index }
    },
    compare(commands, results, isDeterministic) {
      ownResults.add(commands, results, isDeterministic)
      return this.stoppedAt
    },
    located: (position) => ownResults.located(position),
    replaced: () => ownResults.replaced(),
  }
}
