// The clients for Python and Go list the options of a job by hand. These tests compare their source with the table.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { type OptionRow, optionRows, rowsFor } from '../../../../src/common/job-options.ts'

/** Asserts that the file has the text of each option, between the first match of `start` and the next one of `end`. */
function assertLists(file: string, start: string, end: string, textOf: (row: OptionRow) => string, rows = optionRows) {
  const source = readFileSync(new URL(`../../../../${file}`, import.meta.url), 'utf8').replaceAll('int64(', '')
  const part = source.split(start)[1]?.split(end)[0] ?? assert.fail(`${file} no longer has "${start}"`)
  const missing = rows.map(textOf).filter((text) => !new RegExp(`(?<!\\w)${text}(?!\\w)`).test(part))
  assert.deepEqual(missing, [], `Add to "${start}" in ${file}: ${missing.join(', ')}`)
}

const pythonTable = 'src/python/raft_sidecar/_job_options.py'
const pythonQueue = 'src/python/raft_sidecar/_aio/queue.py'
const goChanges = 'src/go/changes.go'
const inPython = ({ publicName }: OptionRow) => publicName.replace(/[A-Z]/g, '_$&').toLowerCase()
const inGo = ({ publicName }: OptionRow) =>
  publicName === 'id' ? 'ID' : publicName.replace(/^./, (first) => first.toUpperCase())

test('the table of the Python client has every option of a job, with its kind', () => {
  assertLists(pythonTable, 'JOB_OPTIONS = {', '}', (row) => `"${inPython(row)}": "${row.kind}"`)
})

test('the Python client refuses the options that a child does not take', () => {
  const ofChild: readonly OptionRow[] = rowsFor('child', optionRows)
  const others = optionRows.filter((row) => !ofChild.includes(row))
  assertLists(pythonTable, 'SHARED_OPTIONS = ', '\n\n', (row) => `"${inPython(row)}"`, others)
})

test('`add` of the Python client takes every option of a job, and sends it', () => {
  assertLists(pythonQueue, 'async def add(', ') ->', (row) => `${inPython(row)}:`)
  assertLists(pythonQueue, 'async def add(', 'return ', (row) => `"${inPython(row)}": ${inPython(row)}`)
})

test('the Go client sends every option of a job', () => {
  assertLists(goChanges, 'func (j JobOptions) write(', '\n}', (row) => `"${row.publicName}", j.${inGo(row)}`)
})
