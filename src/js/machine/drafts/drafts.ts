// The drafts of one command. Begin reading this folder here, and continue with draft.ts.

import type { Mutation } from '../hash/state-hash.ts'
import type { DraftOwner } from '../late-use.ts'
import { isRecordKind, type Kind, kindOf, type Props } from '../values.ts'
import { ArrayDraft } from './array-draft.ts'
import { CollectionDraft } from './collection-draft.ts'
import { draftKey } from './copy.ts'
import type { Draft, DraftScope, Origin } from './draft.ts'
import { LeafDraft } from './leaf-draft.ts'
import { RecordDraft } from './record-draft.ts'
import { type Faces, Review } from './review.ts'

export class Drafts implements DraftScope, Faces {
  /** Set it when the command has ended. Any later use of a draft then throws. */
  isOver = false
  readonly owner: DraftOwner | undefined
  readonly #byBase = new Map<object, Draft>()
  #leavesByFace: Map<object, LeafDraft> | null = null
  readonly #root: Draft

  constructor(state: object, owner?: DraftOwner) {
    this.owner = owner
    this.#root = this.#create(state, { scope: this, parent: null, key: null })
  }

  /** What the command gets as its state. */
  get state(): object {
    return this.#root.face
  }

  /** Throws StateError when a snapshot could not hold the new state. It changes nothing in the state. */
  review(): readonly Mutation[] {
    this.#leavesByFace?.forEach((leaf) => {
      leaf.findChange()
    })
    return this.#root.isChanged ? new Review('Cannot keep its changes', this).changesBelow(this.#root) : []
  }

  draftOf(base: object, parent: Draft, key: unknown): Draft {
    const known = this.#byBase.get(base)
    if (known !== undefined) return known
    const draft = this.#create(base, { scope: this, parent, key })
    this.#byBase.set(base, draft)
    return draft
  }

  hasDraftOf(base: object): boolean {
    return this.#byBase.has(base)
  }

  draftBehind(value: object): Draft | undefined {
    const draft = (value as { [draftKey]?: Draft })[draftKey] ?? this.#leavesByFace?.get(value)
    return draft?.face === value ? draft : undefined
  }

  #create(base: object, origin: Origin): Draft {
    const kind = kindOf(base) as Kind
    if (isRecordKind(kind)) return new RecordDraft(base as Props, kind, origin)
    if (kind === 'Map' || kind === 'Set') return new CollectionDraft(base as Set<unknown>, kind, origin)
    if (kind === 'Array') return new ArrayDraft(base as unknown[], kind, origin)
    const leaf = new LeafDraft(base as Date | Uint8Array, kind, origin)
    this.#leavesByFace = (this.#leavesByFace ?? new Map()).set(leaf.face, leaf)
    return leaf
  }
}
