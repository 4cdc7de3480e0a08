// What the steps of the delivery loop share.

import type { DeliveryEvents, DeliverySource } from '../../node/ports.ts'
import type { Batches } from '../batches/batches.ts'
import type { Requests } from '../batches/requests.ts'
import type { Release } from '../release/release.ts'
import type { LoopOptions } from './options.ts'
import type { ApplicationPosition } from './position.ts'
import type { DeliveryState } from './state.ts'

export interface DeliveryParts extends LoopOptions {
  readonly source: DeliverySource
  readonly events: DeliveryEvents
  readonly state: DeliveryState
  /** How far the application has applied the log. */
  readonly at: ApplicationPosition
  readonly batches: Batches
  readonly release: Release
  readonly requests: Requests
}
