// Metrics of the application's version, and of the comparison of its instances. The metrics contain no application
// data. They have their own registry, so that a node without an application can leave them out.

import { Counter, Gauge, Registry } from 'prom-client'
import type { NodeStatus } from '../node/contract.ts'
import type { NodeEvent } from '../node/ports.ts'
import type { InstanceReport, MachineStatus } from '../node/shared/application-views.ts'

export interface ApplicationMetrics {
  render(status: NodeStatus): Promise<string>
  observe(event: Extract<NodeEvent, { readonly type: 'instancesCompared' }>): void
}

interface Source {
  readonly id: string
  readonly machine: MachineStatus
  /** The report of the application instance beside this node. Missing while this node is not a member. */
  readonly own: InstanceReport | undefined
}

const readings: readonly (readonly [name: string, help: string, read: (source: Source) => number])[] = [
  ['version', 'Version of the rules of the application that is in force.', ({ machine }) => machine.version],
  [
    'known_version',
    'Newest version that this instance of the application knows. NaN while it gives no valid answer.',
    ({ own }) => own?.knownVersion ?? Number.NaN,
  ],
  [
    'set_aside',
    '1 while this instance is set aside, because it differs from the majority.',
    ({ id, machine }) => Number(machine.findings.some(({ member, isSetAside }) => member === id && isSetAside)),
  ],
  [
    'shared_index',
    'Index of the last command whose result this instance shares with a majority; 0 without one.',
    ({ own }) => own?.sharedIndex ?? 0,
  ],
]

const kinds = ['different', 'may-differ', 'replay-differs'] as const

export function applicationMetrics(): ApplicationMetrics {
  const registry = new Registry()
  const registers = [registry]
  const gauges = readings.map(
    ([name, help, read]) => [new Gauge({ name: `raft_sidecar_application_${name}`, help, registers }), read] as const,
  )
  const differences = new Counter({
    name: 'raft_sidecar_application_differences_total',
    help: 'Differences found or changed: between instances that are deterministic (different) or not (may-differ), or from the past of this instance (replay-differs).',
    labelNames: ['kind'],
    registers,
  })
  // Start each series at 0. Otherwise Prometheus's `increase` would miss the first event.
  for (const kind of kinds) differences.inc({ kind }, 0)

  return {
    // `render` is not `async`, so that an error in a gauge is thrown synchronously, where the caller catches it.
    render({ id, machine, members }) {
      if (machine === undefined) return Promise.resolve('')
      const own = members.find(({ self }) => self)?.report?.instance
      for (const [gauge, read] of gauges) gauge.set(read({ id, machine, own }))
      return registry.metrics().then((text) => `\n${text}`)
    },
    observe({ outcome }) {
      if (outcome !== 'equal' && outcome !== 'failed') differences.inc({ kind: outcome })
    },
  }
}
