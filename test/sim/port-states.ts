// The changing properties of the ports that the simulator observes. A node reads them in every turn, so they are
// getters of classes: V8 keeps an object literal with a getter as a slow dictionary.

import type { HookReceiver, Storage } from '../../src/server/node/ports.ts'

export class StorageState {
  readonly #storage: Storage

  constructor(storage: Storage) {
    this.#storage = storage
  }

  get isFull(): Storage['isFull'] {
    return this.#storage.isFull
  }

  get accidents(): NonNullable<Storage['accidents']> | null {
    return this.#storage.accidents ?? null
  }

  get isNewestSnapshotDestroyed(): boolean {
    return this.#storage.isNewestSnapshotDestroyed === true
  }

  get savedCommitIndex(): Storage['savedCommitIndex'] {
    return this.#storage.savedCommitIndex
  }

  get pastBaseIndex(): Storage['pastBaseIndex'] {
    return this.#storage.pastBaseIndex
  }

  get pastLackedRoom(): Storage['pastLackedRoom'] {
    return this.#storage.pastLackedRoom
  }

  get newestSnapshot(): Storage['newestSnapshot'] {
    return this.#storage.newestSnapshot
  }

  get hasApplicationState(): Storage['hasApplicationState'] {
    return this.#storage.hasApplicationState
  }
}

export class DeliveryState {
  readonly #delivery: HookReceiver

  constructor(delivery: HookReceiver) {
    this.#delivery = delivery
  }

  get appliedIndex(): HookReceiver['appliedIndex'] {
    return this.#delivery.appliedIndex
  }

  get position(): HookReceiver['position'] {
    return this.#delivery.position
  }

  get unanswered(): HookReceiver['unanswered'] {
    return this.#delivery.unanswered
  }

  get blocked(): HookReceiver['blocked'] {
    return this.#delivery.blocked
  }

  get warning(): HookReceiver['warning'] {
    return this.#delivery.warning
  }

  get instance(): HookReceiver['instance'] {
    return this.#delivery.instance
  }

  get hasSeen(): boolean {
    return this.#delivery.hasSeen
  }

  get isRunning(): boolean {
    return this.#delivery.isRunning
  }

  get stopsAt(): HookReceiver['stopsAt'] {
    return this.#delivery.stopsAt
  }

  get rejected(): HookReceiver['rejected'] {
    return this.#delivery.rejected
  }
}
