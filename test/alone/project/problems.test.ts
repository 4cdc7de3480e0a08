// Every problem has an entry in the manual, and the alerts lead to those entries.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { problemsPage } from '../../../scripts/reference/problems.ts'
import { manualEntry, problemNames } from '../../../src/common/problem-names.ts'

const page = 'docs/reference/problems.md'
const headings = readFileSync(page, 'utf8').match(/(?<=^## ).*/gm) ?? []
const entries = headings.map((heading) => `${page}#${heading}`)

test('every problem has one entry', () => {
  assert.deepEqual(entries, problemNames.map(manualEntry))
})

test('the generator refuses a problem without a comment, or without a remedy', () => {
  const source = readFileSync('src/common/problem-names.ts', 'utf8')
  for (const comment of ['', '/**\n   * Only a meaning.\n   */\n  ']) {
    const changed = source.replace("'disk-slow',", `'another',\n  ${comment}'disk-slow',`)
    assert.throws(() => problemsPage(changed), /disk-slow lacks its meaning or remedy/)
  }
})

test('every alert points to an entry', () => {
  const rules = readFileSync('systemd/alerts.yml', 'utf8').split('- alert: ').slice(1)
  assert.ok(rules.length > 0)
  for (const rule of rules) {
    const runbook = /runbook: '(.*)'/.exec(rule)?.[1] ?? ''
    const hasName = /expr: (max by \([^)]*\bname\b[^)]*\) \()?raft_sidecar_problem\{/.test(rule)
    assert.ok(entries.includes(hasName ? runbook.replace('{{ $labels.name }}', 'no-leader') : runbook), rule)
  }
})
