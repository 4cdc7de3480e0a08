// The draft of a date or of bytes. Their methods do not work on a Proxy, so the command gets a real copy.

import { flawOfProperties } from '../flaws.ts'
import type { Extent } from '../hash/state-hash.ts'
import { copyLeaf } from '../values.ts'
import { type Checker, Draft } from './draft.ts'

export class LeafDraft extends Draft<Date | Uint8Array> {
  /** Small Buffers usually share their memory. Through `.buffer`, a command could then write to the state itself. */
  readonly face =
    this.kind === 'Buffer'
      ? Buffer.from(new Uint8Array(this.base as Buffer).buffer)
      : copyLeaf(this.base, this.kind as 'Date' | 'Uint8Array')

  /** No trap sees the writes, so call this when the command has returned. */
  findChange(): void {
    const { base, face } = this
    const isSame = ArrayBuffer.isView(base)
      ? Buffer.compare(base, face as Uint8Array) === 0
      : Object.keys(face).length === 0 && Object.is(base.getTime(), (face as Date).getTime())
    if (!isSame) this.markChanged()
  }

  keeps(): boolean {
    return false
  }

  check(checker: Checker): void {
    const flaw = flawOfProperties(this.face, this.kind)
    if (flaw !== null) checker.fail(flaw)
    if ((this.face as Uint8Array).length !== (this.base as Uint8Array).length)
      checker.fail('has lost its bytes in a transfer. Transfer a copy')
  }

  extent(): Extent {
    return { type: 'all' }
  }

  commit(): void {
    const { base, face } = this
    if (ArrayBuffer.isView(base)) base.set(face as Uint8Array)
    else base.setTime((face as Date).getTime())
  }
}
