// The changing properties of the ports that the simulator observes. A node reads them in every turn, so they are
// getters of classes: V8 keeps an object literal with a getter as a slow dictionary.

import type { Delivery, Storage } from '../../src/node/ports.ts'

export class StorageState {
  readonly #storage: Storage

  constructor(storage: Storage) {
    this.#storage = storage
  }

  get isFull(): Storage['isFull'] {
    return this.#storage.isFull
  }

  get savedCommitIndex(): Storage['savedCommitIndex'] {
    return this.#storage.savedCommitIndex
  }

  get pastBaseIndex(): Storage['pastBaseIndex'] {
    return this.#storage.pastBaseIndex
  }

  get newestSnapshot(): Storage['newestSnapshot'] {
    return this.#storage.newestSnapshot
  }

  get hasApplicationState(): Storage['hasApplicationState'] {
    return this.#storage.hasApplicationState
  }
}

export class DeliveryState {
  readonly #delivery: Delivery

  constructor(delivery: Delivery) {
    this.#delivery = delivery
  }

  get appliedIndex(): Delivery['appliedIndex'] {
    return this.#delivery.appliedIndex
  }

  get position(): Delivery['position'] {
    return this.#delivery.position
  }

  get unanswered(): Delivery['unanswered'] {
    return this.#delivery.unanswered
  }

  get blocked(): Delivery['blocked'] {
    return this.#delivery.blocked
  }

  get warning(): Delivery['warning'] {
    return this.#delivery.warning
  }

  get instance(): Delivery['instance'] {
    return this.#delivery.instance
  }

  get stopsAt(): Delivery['stopsAt'] {
    return this.#delivery.stopsAt
  }

  get rejected(): Delivery['rejected'] {
    return this.#delivery.rejected
  }
}
