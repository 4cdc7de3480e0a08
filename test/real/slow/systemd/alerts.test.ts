// Prometheus accepts the alert rules and the metrics, and the rules fire when they should.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { problemNames } from '../../../../src/common/problem-names.ts'
import { createMetrics } from '../../../../src/server/telemetry/metrics.ts'
import { fullDisk } from '../../../tools/api/problems.ts'
import { temporaryDirectory } from '../../../tools/apps/temporary-directory.ts'
import { counters, status } from '../../../tools/telemetry/fake-node.ts'

const skip = spawnSync('promtool', ['--version']).error !== undefined && 'promtool is not installed'

function promtool(args: readonly string[], input = ''): void {
  const { status: exitCode, stdout, stderr } = spawnSync('promtool', args, { input, encoding: 'utf8' })
  assert.equal(exitCode, 0, stdout + stderr)
}

describe('Prometheus', { skip }, () => {
  it('the alert rules pass their unit tests', () => {
    promtool(['test', 'rules', fileURLToPath(new URL('alerts.test.yml', import.meta.url))])
  })

  it('every problem of the diagnosis raises an alert', async (t) => {
    const labels = (name: string) => ({ job: 'raft-sidecar', instance: 'n1', name })
    // alerts.test.yml tests the rules of these warnings.
    const withOwnRule = [
      'calls-failing',
      'store-full',
      'key-window-short',
      'limit-near',
      'queue-without-workers',
      'queue-paused',
      'queue-behind',
      'queue-full',
      'group-blocked',
      'jobs-failed',
      'backup-overdue',
      'backup-failed',
      'outbox-stuck',
      'machine-timer-failed',
      'member-lost',
      'application-upgrade-pending',
    ]
    const severities = [
      ['critical', 'RaftSidecarWritesFail', (name: string) => `Commands or all writes through n1 fail: ${name}.`],
      ['warning', 'RaftSidecarProblem', (name: string) => `n1 reports ${name}.`],
    ] as const
    const tests = severities.map(([severity, alertname, summary]) => ({
      interval: '1m',
      input_series: problemNames.map((name) => ({
        series: `raft_sidecar_problem{job="raft-sidecar",instance="n1",name="${name}",severity="${severity}",member=""}`,
        values: '1x10',
      })),
      alert_rule_test: [
        {
          eval_time: '6m',
          alertname,
          exp_alerts: problemNames
            .filter((name) =>
              severity === 'critical'
                ? !/^(history-forked|store-full|stores-differ|instances-differ|listener-.*)$/.test(name)
                : !withOwnRule.includes(name),
            )
            .map((name) => ({
              exp_labels: { ...labels(name), severity },
              exp_annotations: {
                summary: `${summary(name)} Run \`raft-sidecar why\` there.`,
                runbook: `docs/reference/problems.md#${name}`,
              },
            })),
        },
      ],
    }))
    const rules = fileURLToPath(new URL('../../../../systemd/alerts.yml', import.meta.url))
    // JSON is valid YAML.
    const file = join(await temporaryDirectory(t), 'problems.test.yml')
    await writeFile(file, JSON.stringify({ rule_files: [rules], tests }))
    promtool(['test', 'rules', file])
  })

  it('the metrics follow the conventions of Prometheus', async () => {
    const node = () => ({ status: () => status, counters: () => counters })
    const { body } = await createMetrics({ node, problems: () => [fullDisk], version: '0.1.0' }).render()
    assert.match(body, /^raft_sidecar_problem\{name="disk-full",severity="critical",member=""\} 1$/m)
    promtool(['check', 'metrics'], body)
  })
})
