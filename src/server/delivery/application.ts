// The entry point of this folder: everything that a node exchanges with its application.

import type { Clock, HookReceiver } from '../node/ports.ts'
import { ApplicationDelivery, type DeliveryOptions } from './delivery.ts'
import type { AppHeaders } from './hooks.ts'
import { HealthCheck } from './http/health.ts'
import { type AcquiredStore, type LeadershipEvent, LeadershipHook } from './http/leadership-hook.ts'
import { Webhook } from './http/webhook.ts'
import { WebhookSigner } from './http/webhook-signature.ts'
import type { ResultStore } from './results.ts'
import { CursorSaver, type CursorStore } from './shared/cursor.ts'

export { connectListener } from './listener/connect.ts'

export interface ApplicationOptions
  extends Omit<DeliveryOptions, 'hooks' | 'gate' | 'highest' | 'resultStore' | 'onRefilled'> {
  /** APP_URL: http or https, with or without a path. */
  readonly url: string
  /** Path of the health check, with or without a query. Null when there is no health check. */
  readonly healthPath: string | null
  readonly cluster: string
  readonly node: string
  readonly timeoutMs: number
  /** Secrets that sign the requests. With an empty list, requests are not signed. */
  readonly secrets: readonly string[]
  /** APP_HEADERS */
  readonly headers?: AppHeaders
  readonly highest: CursorStore
  readonly acquired: AcquiredStore
  /** The newest term that this node knows. */
  readonly startTerm: number
  readonly results: ResultStore
  readonly clock: Clock
}

export interface Application {
  readonly delivery: HookReceiver
  /** Whether the application has ever reported a position or taken a command. */
  hasHooks(): boolean
  /** Tells the application which node leads. Returns immediately. */
  leadershipChanged(event: LeadershipEvent): void
  /** Waits briefly for the last leadership event, then closes all connections. Close `delivery` before. */
  close(): Promise<void>
}

export function connectApplication(options: ApplicationOptions): Application {
  const { url, healthPath, cluster, node, timeoutMs, secrets, headers, clock, logger } = options
  const signer = secrets.length === 0 ? null : new WebhookSigner({ secrets, cluster, node, clock })
  const hooks = new Webhook({ url, cluster, node, clock, timeoutMs, signer, headers })
  const { origin } = new URL(url)
  const gate =
    healthPath === null ? null : new HealthCheck({ origin, path: healthPath, clock, timeoutMs, signer, headers })
  const leadership = new LeadershipHook({ ...options, signer, recheck: () => delivery.doubt() })
  const delivery = new ApplicationDelivery({
    ...options,
    hooks,
    gate,
    highest: new CursorSaver(options.highest, clock, logger),
    resultStore: options.results,
    onRefilled: () => leadership.repeat(),
  })
  return {
    delivery,
    hasHooks: () => options.positionHook.load() || options.highest.load() > 0,
    leadershipChanged: (event) => leadership.tell(event),
    async close() {
      // The leadership hook closes first, because it may still send its last event.
      await leadership.close()
      await Promise.all([gate?.close(), hooks.close()])
    },
  }
}
