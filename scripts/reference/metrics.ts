// docs/reference/metrics.md: a scrape of the real metrics over a sample status, and the rules of systemd/alerts.yml.

import { readFileSync } from 'node:fs'
import { load } from 'js-yaml'
import type { NodeStatus, ProposalCounters } from '../../src/server/node/contract.ts'
import type { Problem } from '../../src/server/node/status/diagnosis.ts'
import { watchedLimits } from '../../src/server/node/status/problems/limits.ts'
import { createMetrics } from '../../src/server/telemetry/metrics.ts'
import { code, page, sentence, table, withCode } from './markdown.ts'

interface Metric {
  readonly name: string
  readonly type: string
  readonly help: string
  /** The values that the sample has for each label. */
  readonly labels: ReadonlyMap<string, ReadonlySet<string>>
}

interface Alert {
  readonly alert: string
  readonly for?: string
  readonly labels: { readonly severity: string }
  readonly annotations: { readonly summary: string; readonly runbook: string }
}

const prefix = 'raft_sidecar_'

/** The first group that matches has the metric. */
const groups = [
  [
    'Queues',
    /^queue_/,
    'Every node reports the same values, so aggregate them with `max`, not `sum`. The event `message-unread` counts the messages that a job has accepted and never read.',
  ],
  [
    'Store and backups',
    /^(stores?_(?!index)|idempotency_|sessions|locks_|schedules|backup_)/,
    'These values are also the same on every node.',
  ],
  [
    'Application',
    /^(application_|commands_)/,
    'These metrics matter only for a node with `APP_URL`. Some are absent on other nodes. For a listener, watch `raft_sidecar_problem`.',
  ],
  [
    'Node and cluster',
    /^/,
    'An index is a position in the [log](../concepts.md#log). A term is a number that grows with each election. A proposal is a write. A member counts as lost when the leader has not heard from it for a minute. With more than seven members, only the leader reports on healthy members that do not vote.',
  ],
] as const

/** prom-client has these only on Linux, and the page must be the same everywhere. A test compares them with a node. */
const onlyOnLinux = {
  process_heap_bytes: 'Process heap size in bytes.',
  process_max_fds: 'Maximum number of open file descriptors.',
  process_open_fds: 'Number of open file descriptors.',
  process_virtual_memory_bytes: 'Virtual memory size in bytes.',
}

export async function metricsPage(): Promise<string> {
  const metrics = parse(await scrapeSample())
  const own = metrics.filter(({ name }) => name.startsWith(prefix))
  const groupOf = ({ name }: Metric) => groups.find(([, pattern]) => pattern.test(name.slice(prefix.length)))
  const ofProcess = [
    ...metrics.filter((metric) => !own.includes(metric) && !(metric.name in onlyOnLinux)),
    ...Object.entries(onlyOnLinux).map(([name, help]) => ({ name, type: 'gauge', help: `${help} Only on Linux.` })),
  ].sort(byName)
  return page(
    'Metrics and alerts',
    '`src/server/telemetry/` and `systemd/alerts.yml`',
    'Each [node](../concepts.md#node) serves these metrics for Prometheus at `/metrics`. See [Monitoring](../operate/monitoring.md) for the setup.',
    ...groups.flatMap((group) => [
      `## ${group[0]}`,
      group[2],
      table(['Metric', 'Type', 'Labels', 'Meaning'], own.filter((metric) => groupOf(metric) === group).map(row)),
    ]),
    '## Problems and reasons',
    `The label \`name\` of \`${prefix}problem\` names one of the [problems](problems.md). Run \`raft-sidecar why\` to see what a current problem means, and what to do.`,
    `The label \`reason\` of \`${prefix}queue_stuck\` says why the jobs wait. The same command explains the reason.`,
    `The label \`limit\` of \`${prefix}limit_used\` names a [limit](limits.md): ${watchedLimits.map(({ name }) => code(name)).join(', ')}. The series for meta show the largest unfinished job, once one has reached a tenth of a limit.`,
    '## Process',
    'These are the standard metrics of a Node.js process, with the labels that prom-client gives them.',
    table(
      ['Metric', 'Type', 'Meaning'],
      ofProcess.map(({ name, type, help }) => [code(name), type, sentence(help)]),
    ),
    '## Alerts',
    'The package includes these rules in [`systemd/alerts.yml`](../../systemd/alerts.yml). An alert fires when its condition has held for the time under "After". Prometheus fills in the labels in braces.',
    alertTable(),
  )
}

/** The sample gives each metric with labels at least one series. It has only the fields that those metrics read. */
async function scrapeSample(): Promise<string> {
  const bytes: NodeStatus['store']['queues'][number]['bytes'] = {
    waiting: 0,
    delayed: 0,
    running: 0,
    blocked: 0,
    failed: 0,
    done: 0,
    cancelled: 0,
    keptData: 0,
    keptIds: 0,
    groupStarts: 0,
  }
  const status: unknown = {
    role: 'leader',
    disk: {},
    machine: { findings: [] },
    members: [{ id: 'n2', lostAtMs: null, lag: 0, lagMs: 0, clockAheadMs: 0 }],
    store: {
      bytes: {},
      comparison: {},
      locks: {},
      schedules: {},
      backups: {},
      queues: [{ name: 'mails', bytes, totals: {}, isStuck: true, fullAt: 'maxWaiting' }],
    },
  }
  const counters = { applied: 0, committed: 0, failed: {} } as ProposalCounters
  const metrics = createMetrics({
    node: () => ({ status: () => zeroByDefault(status as NodeStatus), counters: () => counters }),
    problems: () => [{ name: 'no-leader', severity: 'critical' } as Problem],
    certificates: () => [{ kind: 'node', fingerprint: '', fromMs: 0, untilMs: 0 }],
    version: '0',
  })
  metrics.observe({ type: 'workflow', queue: 'mails', event: 'step-retried', timestampMs: Date.now() })
  return (await metrics.render()).body
}

/** prom-client refuses a value that is not a number. */
function zeroByDefault(status: NodeStatus): NodeStatus {
  const handler: ProxyHandler<object> = { get: (target, name) => Reflect.get(target, name) ?? 0 }
  return new Proxy({ ...status, machine: new Proxy(status.machine ?? {}, handler) }, handler) as NodeStatus
}

function parse(scrape: string): readonly Metric[] {
  const families = scrape.split(/^# HELP /m).slice(1)
  const metrics = families.map((family) => {
    const [, name = '', help = '', type = '', samples = ''] =
      /^(\S+) (.*)\n# TYPE \S+ (\w+)([\s\S]*)$/.exec(family) ?? []
    const labels = new Map<string, Set<string>>()
    for (const [, label = '', value = ''] of samples.matchAll(/(\w+)="([^"]*)"/g))
      if (label !== 'le') labels.set(label, (labels.get(label) ?? new Set<string>()).add(value))
    return { name, type, help, labels }
  })
  return metrics.sort(byName)
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return a.name < b.name ? -1 : 1
}

function row({ name, type, help, labels }: Metric): readonly string[] {
  // A single value comes from the sample, and a real node has more outcomes of proposals, and more limits.
  const listsValues = (values: ReadonlySet<string>) =>
    values.size > 1 && !/_(proposals_total|limit_used|limit_max)$/.test(name)
  const shown = [...labels].map(
    ([label, values]) => code(label) + (listsValues(values) ? ` (${[...values].join(', ')})` : ''),
  )
  return [code(name), type, shown.join(', '), withCode(help)]
}

function alertTable(): string {
  const file = load(readFileSync('systemd/alerts.yml', 'utf8')) as { groups: readonly { rules: readonly Alert[] }[] }
  const rows = file.groups
    .flatMap(({ rules }) => rules)
    .map((rule) => [
      code(rule.alert),
      rule.labels.severity,
      rule.for ?? '0s',
      plainSummary(rule.annotations.summary),
      linkTo(rule.annotations.runbook),
    ])
  return table(['Alert', 'Severity', 'After', 'Message', 'Runbook'], rows)
}

function linkTo(runbook: string): string {
  const [, name = ''] = plainSummary(runbook).split('#')
  return name === '{name}' ? '[{name}](problems.md)' : `[${code(name)}](problems.md#${name})`
}

/** Shows `{{ $labels.queue }}` as `{queue}`. Of a `with`, it shows the branch for a label that is set. */
function plainSummary(template: string): string {
  return template
    .replace(/\{\{ with \$labels\.(\w+) \}\}(.*?)(?:\{\{ else \}\}.*?)?\{\{ end \}\}/g, (_, label, text) =>
      text.replace('{{ . }}', `{${label}}`),
    )
    .replace(/\{\{ \$labels\.(\w+) \}\}/g, '{$1}')
}
