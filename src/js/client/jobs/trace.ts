// Gives each attempt a span, which continues the trace of the job's add. The application's OpenTelemetry registers
// itself under a global symbol, so the client needs no package. Without it, nothing happens here.

import type { Job } from '../answers.ts'

/** The entries of a job's meta that carry its trace. */
export interface Trace {
  readonly traceparent: string
  readonly tracestate?: string | undefined
}

/** Why an attempt has failed. `type` has few values, such as the codes or names of errors. */
export interface SpanError {
  readonly type: string
  readonly message: string
}

interface Context {
  deleteValue(key: symbol): Context
  setValue(key: symbol, value: unknown): Context
}

interface Span {
  setAttribute(name: string, value: string): void
  setStatus(status: { readonly code: number; readonly message: string }): void
  end(): void
}

type Carrier = Record<string, unknown>

interface OpenTelemetry {
  readonly context?: { active(): Context; with<Result>(context: Context, act: () => Result): Result }
  readonly propagation?: {
    inject(context: Context, carrier: Carrier, setter: typeof access): void
    extract(context: Context, carrier: Carrier, getter: typeof access): Context
  }
  readonly trace?: { getTracer(name: string): { startSpan(name: string, options: object, context: Context): Span } }
}

const globals = globalThis as unknown as Record<symbol, OpenTelemetry | undefined>
const apiKey = Symbol.for('opentelemetry.js.api.1')
const spanKey = Symbol.for('OpenTelemetry Context Key SPAN')
const consumerKind = 4
const errorStatus = 2

const access = {
  keys: (carrier: Carrier) => Object.keys(carrier),
  get: (carrier: Carrier, key: string) => (typeof carrier[key] === 'string' ? carrier[key] : undefined),
  set(carrier: Carrier, key: string, value: string): void {
    carrier[key] = value
  },
}

/** Undefined outside a span. Baggage stays out, because everyone who reads a job would see it. */
export function currentTrace(): Trace | undefined {
  const api = globals[apiKey]
  if (api?.context === undefined || api.propagation === undefined) return undefined
  const carrier: { traceparent?: string; tracestate?: string } = {}
  api.propagation.inject(api.context.active(), carrier, access)
  const { traceparent, tracestate } = carrier
  return traceparent === undefined ? undefined : { traceparent, tracestate: tracestate || undefined }
}

export function hasTracer(): boolean {
  return globals[apiKey]?.trace !== undefined
}

/** Runs the attempt in a span of the job's trace, or of a new one. */
export async function inTrace<Outcome>(
  { queue, id, name, attempt, meta }: Job,
  run: () => Promise<Outcome>,
  errorOf: (outcome: Outcome) => SpanError | undefined,
): Promise<Outcome> {
  const { context, propagation, trace } = globals[apiKey] ?? {}
  if (context === undefined || propagation === undefined || trace === undefined) return await run()
  const carrier = { traceparent: meta?.traceparent, tracestate: meta?.tracestate }
  // A span around the call of `work` would otherwise become the parent of every job that has none.
  const parent = propagation.extract(context.active().deleteValue(spanKey), carrier, access)
  const attributes = {
    'messaging.system': 'raft-sidecar',
    'messaging.operation.name': 'process',
    'messaging.operation.type': 'process',
    'messaging.destination.name': queue,
    'messaging.message.id': id,
    ...(name !== undefined && { 'raft_sidecar.job.name': name }),
    'raft_sidecar.job.attempt': attempt,
  }
  const span = trace.getTracer('raft-sidecar').startSpan(`process ${queue}`, { kind: consumerKind, attributes }, parent)
  const outcome = await context.with(parent.setValue(spanKey, span), run)
  const error = errorOf(outcome)
  if (error !== undefined) {
    span.setAttribute('error.type', error.type)
    span.setStatus({ code: errorStatus, message: error.message })
  }
  span.end()
  return outcome
}
