// Each row of the table of options reaches the store, from its cluster version on. A new row needs no new test here.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion, since } from '../../../../src/common/cluster-version.ts'
import { byPublicName, jobSettingRows, optionRows } from '../../../../src/common/job-options.ts'
import { additionOf } from '../../../../src/server/api/store/job-changes.ts'
import { showOwnSettings } from '../../../../src/server/api/store/job-options.ts'
import { parseStoreCommand } from '../../../../src/server/store/command.ts'
import { asKnown, copyTarget } from '../../../../src/server/store/commands/add-fields.ts'
import type { AddJob } from '../../../../src/server/store/commands/job-changes.ts'
import { encodeLines } from '../../../../src/server/store/transaction-lines.ts'
import { DrivenStore, newest } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'
import { examples } from './option-examples.ts'

const withoutUndefined = (value: unknown): unknown => JSON.parse(JSON.stringify(value))

for (const row of optionRows) {
  const isSetting = jobSettingRows.some(({ name }) => name === row.name)
  const option = { [row.name]: examples[row.kind].stored }
  const add: AddJob = { op: 'add', queue: 'q', json: '1', ...(isSetting ? { settings: option } : option) }

  test(`the log keeps \`${row.publicName}\`, which counts from cluster version ${row.since} on`, () => {
    const list = [{ changes: [add] }]
    assert.deepEqual(withoutUndefined(parseStoreCommand(encodeLines(list, newestVersion))), {
      op: 'transactions',
      list,
    })
    for (let version: number = since.jobs; version <= newestVersion; version++)
      assert.equal(JSON.stringify(asKnown(add, version)).includes(`"${row.name}"`), version >= row.since)
  })
}

const givenSettings = byPublicName(jobSettingRows, ({ kind }) => examples[kind].given)
const withSettings = additionOf('q', '1', givenSettings as object)

test('a job shows every setting as it was given, also after a snapshot', async () => {
  const kit = newest()
  kit.transact([{ ...withSettings, id: 'a' }])
  const loaded = await storeFrom(await textOf(kit.store), kit.index)
  for (const job of [kit.job('a'), loaded.queues.get('q')?.jobs.get('a')])
    assert.deepEqual(showOwnSettings(job?.details.settings ?? {}), givenSettings)
})

test('the job of a schedule gets the settings that the cluster version knows', () => {
  for (let version: number = since.jobDetails - 1; version <= newestVersion; version++) {
    const kit = new DrivenStore()
    kit.run({ op: 'version', version })
    const dueMs = kit.timestampMs + 1
    const job = copyTarget(withSettings)
    kit.run({ op: 'schedule', name: 's', timing: { kind: 'at', atMs: dueMs }, missed: 'skip', job, json: '1' })
    kit.run({ op: 'due', name: 's', dueMs, throughMs: dueMs })
    const known = jobSettingRows.filter((row) => row.since <= version)
    assert.deepEqual(
      showOwnSettings(kit.job(`s@${dueMs}`).details.settings ?? {}),
      byPublicName(known, ({ kind }) => examples[kind].given),
    )
  }
})

// A repeated request must give the same entry as the one that an earlier release has stored.
test('an add and the job of a schedule have their options in a fixed order', () => {
  const add = additionOf('q', '1', {
    keep: '5s',
    maxRun: '4s',
    maxBackoff: '3s',
    minBackoff: '2s',
    attempts: 1,
    maxDelay: '7s',
    replace: true,
    unique: 'u',
    name: 'n',
    priority: 2,
    group: 'g',
    delay: '6s',
    id: 'i',
  })
  const target = '"group":"g","priority":2,"name":"n","unique":"u"'
  const settings = '"settings":{"attempts":1,"minBackoffMs":2000,"maxBackoffMs":3000,"maxRunMs":4000,"keepMs":5000}'
  assert.equal(
    JSON.stringify(add),
    `{"op":"add","queue":"q","json":"1","id":"i","delayMs":6000,${target},"replace":true,"maxDelayMs":7000,${settings}}`,
  )
  assert.equal(JSON.stringify(copyTarget(add)), `{"queue":"q",${target},${settings}}`)
})
