// Registers a small tracer with the real API of OpenTelemetry. The SDK has 15 MB.

import { AsyncLocalStorage } from 'node:async_hooks'
import { randomBytes } from 'node:crypto'
import type { TestContext } from 'node:test'
import {
  type Attributes,
  type Context,
  context,
  propagation,
  ROOT_CONTEXT,
  type SpanStatus,
  type Tracer,
  trace,
} from '@opentelemetry/api'

export interface EndedSpan {
  readonly name: string
  readonly traceId: string
  readonly spanId: string
  readonly parentId: string | undefined
  readonly error: string | undefined
  readonly attributes: Attributes
}

/** Returns the spans that have ended, and a function that runs another in a new span. */
export function startTracing(t: TestContext) {
  const ended: EndedSpan[] = []
  const storage = new AsyncLocalStorage<Context>()
  context.setGlobalContextManager({
    active: () => storage.getStore() ?? ROOT_CONTEXT,
    with: (active, act, self, ...args) => storage.run(active, () => act.apply(self as never, args)),
    bind: (_, target) => target,
    enable: () => undefined as never,
    disable: () => undefined as never,
  })
  propagation.setGlobalPropagator({
    fields: () => ['traceparent', 'baggage'],
    inject(active, carrier, setter) {
      const span = trace.getSpanContext(active)
      if (span !== undefined) setter.set(carrier, 'traceparent', `00-${span.traceId}-${span.spanId}-01`)
      setter.set(carrier, 'baggage', 'user=ada')
    },
    extract(active, carrier, getter) {
      const [, traceId, spanId = ''] = String(getter.get(carrier, 'traceparent')).split('-')
      return traceId === undefined ? active : trace.setSpanContext(active, { traceId, spanId, traceFlags: 1 })
    },
  })
  const startSpan: Tracer['startSpan'] = (name, options, active = context.active()) => {
    const parent = trace.getSpanContext(active)
    const ids = { traceId: parent?.traceId ?? randomBytes(16).toString('hex'), spanId: randomBytes(8).toString('hex') }
    const attributes = { ...options?.attributes }
    let error: string | undefined
    return Object.assign(trace.wrapSpanContext({ ...ids, traceFlags: 1 }), {
      setAttribute: (key: string, value: string) => Object.assign(attributes, { [key]: value }),
      setStatus({ message }: SpanStatus) {
        error = message
      },
      end: () => ended.push({ name, ...ids, parentId: parent?.spanId, error, attributes }),
    })
  }
  trace.setGlobalTracerProvider({ getTracer: () => ({ startSpan }) as Tracer })
  t.after(() => {
    for (const api of [context, propagation, trace]) api.disable()
  })
  async function inSpan<Result>(name: string, act: () => Promise<Result>): Promise<Result> {
    const span = startSpan(name)
    return await context.with(trace.setSpan(context.active(), span), act).finally(() => span.end())
  }
  return { ended, inSpan }
}
