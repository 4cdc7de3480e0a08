// The usual metrics of a Node.js process. prom-client measures the delay of the event loop 100 times per second, which
// would be most of the CPU time of an idle node. So this file measures it less often, under the same names.

import { type ELDHistogram, monitorEventLoopDelay } from 'node:perf_hooks'
import { collectDefaultMetrics, Gauge, type Registry } from 'prom-client'

const sampleEveryMs = 500
/** The values of prom-client include its own interval, and alerts may rely on that. */
const usualIntervalMs = 10
const neverMs = 2 ** 31 - 1

const delays: Readonly<Record<string, (histogram: ELDHistogram) => number>> = {
  min: ({ min }) => min,
  max: ({ max }) => max,
  mean: ({ mean }) => mean,
  p50: (histogram) => histogram.percentile(50),
  p90: (histogram) => histogram.percentile(90),
  p99: (histogram) => histogram.percentile(99),
}

/** Returns a function to call before each scrape. */
export function processMetrics(registry: Registry): () => void {
  collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: neverMs })
  // They answer no question about a sidecar, and some have names that Prometheus warns about.
  for (const what of ['handles', 'requests', 'resources']) {
    for (const name of [`nodejs_active_${what}`, `nodejs_active_${what}_total`]) registry.removeSingleMetric(name)
  }
  const replace = (statistic: string) => {
    const name = `nodejs_eventloop_lag_${statistic}_seconds`
    registry.removeSingleMetric(name)
    return new Gauge({
      name,
      help: `Delay of the event loop since the last scrape: ${statistic}`,
      registers: [registry],
    })
  }
  const gauges = Object.entries(delays).map(([statistic, read]) => ({ gauge: replace(statistic), read }))
  const deviation = replace('stddev')
  const histogram = monitorEventLoopDelay({ resolution: sampleEveryMs })
  histogram.enable()
  return () => {
    if (histogram.count === 0) return
    for (const { gauge, read } of gauges)
      gauge.set((Math.max(read(histogram) / 1e6 - sampleEveryMs, 0) + usualIntervalMs) / 1000)
    deviation.set(histogram.stddev / 1e9)
    histogram.reset()
  }
}
