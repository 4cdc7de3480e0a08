// What delivery to a listener is given, and the parts that its steps share.

import type { FatalError } from '../../base/errors.ts'
import { Sleeper } from '../../base/sleeper.ts'
import type { Clock } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import { Batches } from '../batches/batches.ts'
import type { BatchLimits } from '../batches/read-entries.ts'
import { Requests } from '../batches/requests.ts'
import { Suspects } from '../batches/suspects.ts'
import type { ApplicationHooks, Exchange } from '../hooks.ts'
import type { ListenerOutcome } from '../http/answers.ts'
import type { HealthGate } from '../http/health.ts'
import { Obstacle, type ObstacleOptions } from '../shared/obstacle.ts'
import { Place, type PlaceStore } from './place.ts'
import { Probes } from './probes.ts'
import { type ProbeSetting, Probing } from './probing.ts'
import { Redelivery } from './redelivery.ts'
import { Tracker } from './tracker.ts'

export interface ListenerRequest {
  readonly after: number
  readonly isMissed: boolean
  /** Empty in a probe. */
  readonly commands: readonly Entry[]
}

/** HTTP client for a listener's only route, APP_WEBHOOK_URL. */
export interface ListenerHook extends Pick<ApplicationHooks, 'isConnecting'> {
  post(request: ListenerRequest): Promise<ListenerOutcome & Exchange>
  close(): Promise<void>
}

export interface ListenerOptions extends BatchLimits, Pick<ObstacleOptions, 'random' | 'logger'> {
  readonly hook: ListenerHook
  readonly place: PlaceStore
  /** Health check that holds back requests while the listener is unhealthy. Null without APP_HEALTH. */
  readonly gate: HealthGate | null
  /** APP_WEBHOOK_PROBE: whether the node asks the listener for its position. */
  readonly probes: ProbeSetting
  readonly clock: Clock
  /** Called when the log is damaged or the disk has failed. The process must then end. */
  readonly onFatal: (error: FatalError) => void
}

/** Longest backoff between retries. It is short, because only a retry shows that a listener is back. */
export const maxBackoffMs = 2000

export type ListenerParts = ReturnType<typeof createListenerParts>

export function createListenerParts(options: ListenerOptions) {
  const { clock } = options
  const place = new Place(options)
  const batches = new Batches(new Suspects(null))
  const obstacle = new Obstacle({ ...options, activity: 'delivery', maxBackoffMs })
  return {
    ...options,
    place,
    batches,
    obstacle,
    tracker: new Tracker(place, batches, obstacle),
    requests: new Requests(clock, batches.suspects, options.hook),
    redelivery: new Redelivery(place, clock),
    sleeper: new Sleeper(clock),
    probing: new Probing(options.probes, place, new Probes({ ...options, isRegular: options.gate !== null })),
  }
}
