// The report of a run: one page without scripts, which needs no other file.

import { fieldsOf, parseJson } from '../../../../src/server/json/json.ts'
import { type Fact, groupBy, timeOf, type Violation } from '../checkers/checker.ts'
import { eventsOf, type History } from '../history.ts'
import { type Finding, hasPassed, verdictOf } from '../verdict.ts'
import { html, Markup } from './html.ts'
import { figure, hasSucceeded, startOf, summaryOf } from './summary.ts'
import { timelineOf } from './timeline.ts'

export interface Run {
  readonly seed: number
  readonly nodes: number
  readonly command: string
  readonly skipped: readonly string[]
  readonly history: History
  readonly findings: readonly Finding[]
  /** The lines of all processes: see order.ts. */
  readonly log: readonly string[]
}

const violationsPerChecker = 3
const logLines = 300

const style = new Markup(`
body { font: 15px/1.45 system-ui, sans-serif; color: #1c2430; background: #fff; max-width: 1280px; margin: 24px auto; padding: 0 16px }
h1 { margin-bottom: 4px } h2 { margin: 28px 0 8px } h3 { margin: 20px 0 6px; white-space: pre-line; overflow-wrap: anywhere }
.good { color: #16713a } .bad { color: #b3261e }
table { border-collapse: collapse } th, td { text-align: left; vertical-align: top; padding: 3px 18px 3px 0; border-bottom: 1px solid #e3e6ea }
.number { text-align: right; white-space: nowrap } code { overflow-wrap: anywhere; font-size: 13px }
pre { background: #f4f5f7; padding: 8px 12px; overflow: auto; max-height: 420px; font-size: 13px }
summary { cursor: pointer; margin: 8px 0 } .wide { overflow-x: auto }
text { font-size: 12px; fill: #4a5563 } .title { font-size: 13px; font-weight: 600; fill: #1c2430; stroke: #fff; stroke-width: 5; paint-order: stroke }
.inside { font-size: 11px; fill: #111 } .grid { stroke: #e3e6ea } .mark { stroke: #b3261e; stroke-width: 2; stroke-dasharray: 5 3 }
.range { stroke: #a9c3e8; stroke-width: 3 } circle { fill: #1d4f9c } .leader { fill: #3d9a62 }
.refused { fill: #f0a030; opacity: .5 } .unknown { fill: #c62828; opacity: .5 }
.processes { fill: #f6c6a8 } .network { fill: #b5d3f5 } .disks { fill: #d9c2f0 } .clocks { fill: #f3e196 } .members { fill: #b4e2c4 } .applications { fill: #f5bdd3 } .operators { fill: #cfd6de }
`)

export function pageOf(run: Run): string {
  const { seed, nodes, command, skipped, history, findings } = run
  const shown = findings.flatMap(({ checker, violations }) =>
    violations.slice(0, violationsPerChecker).map((violation) => ({ name: checker.name, violation })),
  )
  const failed = findings.filter(({ violations }) => violations.length > 0).map(({ checker }) => checker.name)
  const isGood = findings.every(hasPassed)
  const verdict = isGood
    ? 'All promises held'
    : failed.length > 0
      ? `Violated: ${failed.join(', ')}`
      : 'Not all promises were shown'
  const marksMs = shown.flatMap(({ violation }) => momentOf(violation) ?? [])
  return html`<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>${verdict}, seed ${seed}</title><style>${style}</style>
<h1 class="${isGood ? 'good' : 'bad'}">${verdict}</h1>
<p>raft-sidecar under faults, with seed ${seed} and ${nodes} nodes: ${summaryOf(history)}</p>
<p>This command draws the same faults again. The timing of real processes differs between runs.</p><pre>${command}</pre>
${skipped.map((line) => html`<p class="bad">${line}</p>`)}
<div class="wide">${timelineOf(history, marksMs)}</div>
${shown.length === 0 ? '' : html`<h2>Violations</h2><p>Dashed lines mark them in the timeline.</p>`}
${shown.map(({ name, violation }, i) => violationOf(run, name, violation, i === 0))}
<h2>Checkers</h2>${checkersOf(findings)}
<h2>Operations</h2>${operationsOf(history)}
<h2>Faults</h2>${faultsOf(history)}
</html>`.text
}

function momentOf({ facts }: Violation): number | null {
  return facts.length === 0 ? null : Math.max(...facts.map(timeOf))
}

function secondsOf(history: History, atMs: number): string {
  return ((atMs - startOf(history)) / 1000).toFixed(3)
}

function table(heads: readonly string[], rows: readonly (readonly (string | Markup)[])[]): Markup {
  const isNumber = (column: number) => rows.every((row) => /^[\d.,]*$/.test(String(row[column])))
  const classOf = (column: number) => (isNumber(column) ? 'number' : '')
  const classes = heads.map((_, column) => classOf(column))
  const head = heads.map((text, i) => html`<th class="${classes[i] ?? ''}">${text}</th>`)
  const body = rows.map(
    (row) => html`<tr>${row.map((cell, i) => html`<td class="${classes[i] ?? ''}">${cell}</td>`)}</tr>`,
  )
  return html`<table><tr>${head}</tr>${body}</table>`
}

function violationOf({ history, log }: Run, checker: string, violation: Violation, isOpen: boolean): Markup {
  const facts = violation.facts.toSorted((a, b) => timeOf(a) - timeOf(b)).map((fact) => rowOf(history, fact))
  const momentMs = momentOf(violation) ?? Number.POSITIVE_INFINITY
  const lines = log
    .filter((line) => Number.parseFloat(line) < momentMs + 1000)
    .slice(-logLines)
    .map((line) => line.replace(/^\S+/, (atMs) => secondsOf(history, Number(atMs))).replace(/\{"level".*\}$/, plain))
  return html`<h3 class="bad">${checker}: ${violation.what}</h3>
${facts.length === 0 ? '' : table(['from (s)', 'until (s)', 'node', 'what', 'details', 'answer'], facts)}
<details ${isOpen ? 'open' : ''}><summary>Logs of all processes until a second later, the newest first</summary><pre>${lines.reverse().join('\n')}</pre></details>`
}

/** A line of a sidecar, with its message first. */
function plain(json: string): string {
  const {
    level,
    msg,
    time: _,
    cluster: _cluster,
    node: _node,
    pid: _pid,
    ...rest
  } = fieldsOf<Record<string, unknown>>(parseJson(json, 64))
  return msg === undefined ? json : `${level}: ${msg} ${JSON.stringify(rest)}`
}

function rowOf(history: History, fact: Fact): readonly (string | Markup)[] {
  const code = (value: unknown) =>
    html`<code>${JSON.stringify(value).replaceAll('"', '').replace(/[,:]/g, '$& ')}</code>`
  if ('type' in fact) {
    const { type, node, atMs, ...details } = fact
    return [secondsOf(history, atMs), '', node, type, code(details), '']
  }
  const { id, kind, node, input, calledMs, returnedMs } = fact
  const answer =
    fact.outcome === 'ok' ? code(fact.output ?? 'ok') : `${fact.outcome}: ${fact.error ?? 'its process ended'}`
  const until = returnedMs === null ? '' : secondsOf(history, returnedMs)
  return [secondsOf(history, calledMs), until, node, `${kind} ${id}`, code(input), answer]
}

function checkersOf(findings: readonly Finding[]): Markup {
  const rows = findings.map((finding) => [
    finding.checker.claim,
    html`<b class="${hasPassed(finding) ? 'good' : 'bad'}">${verdictOf(finding)}</b>`,
    figure(finding.count),
    `${finding.noticesDamage ? 'noticed' : 'not noticed'}: ${finding.checker.damage.what}`,
  ])
  return table(['promise', 'verdict', 'checked', 'damage in a copy of this history'], rows)
}

function operationsOf({ operations }: History): Markup {
  const rows = [...groupBy(operations, ({ kind }) => kind)].map(([kind, all]) => {
    const failed = all.filter((operation) => !hasSucceeded(operation))
    const errors = [...groupBy(failed, ({ error }) => error ?? 'process ended')].sort(
      (a, b) => b[1].length - a[1].length,
    )
    const causes = errors.map(([code, { length }]) => `${figure(length)} ${code}`).join(', ')
    return [kind, figure(all.length - failed.length), figure(failed.length), causes]
  })
  return table(['kind', 'succeeded', 'failed', 'errors'], rows)
}

function faultsOf(history: History): Markup {
  const healed = new Map(eventsOf(history, 'healed').map(({ number, atMs }) => [number, secondsOf(history, atMs)]))
  const rows = eventsOf(history, 'fault').map(({ number, name, what, atMs }) => [
    secondsOf(history, atMs),
    healed.get(number) ?? '',
    name,
    what,
  ])
  return table(['from (s)', 'until (s)', 'fault', 'what happened'], rows)
}
