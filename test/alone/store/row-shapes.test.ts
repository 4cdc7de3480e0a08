// The reader of a snapshot checks structure and references, and no limit.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { maxWaits } from '../../../src/common/workflow.ts'
import { maxJsonDepth } from '../../../src/server/json/json.ts'
import { maxAuditLines } from '../../../src/server/store/audit/audit.ts'
import { maxTextLength, signed } from '../../../src/server/store/audit/signature.ts'
import { limits } from '../../../src/server/store/commands/limits.ts'
import { maxRowDepth } from '../../../src/server/store/row-text.ts'
import {
  either,
  integer,
  listOf,
  object,
  optional,
  orNull,
  text,
  tuple,
  withoutLimits,
} from '../../../src/server/store/shape.ts'
import { newest, set } from '../../tools/store/driven-store.ts'
import { commandOf, linesOf, storeFrom, textOf } from '../../tools/store/store-kit.ts'

test('a shape without its limits keeps its structure at every level', () => {
  const shape = object({ list: optional(listOf(orNull(either(tuple(text(2, 3), integer(2, 3)))), 1)) })
  const structure = withoutLimits(new Map())(shape)
  for (const list of [[null, null], [['a', 2]], [['abcd', 2]], [['ab', 1]], [['ab', 4]]])
    assert.deepEqual([shape({ list }), structure({ list })], [false, true], JSON.stringify(list))
  for (const list of [null, [1], [['', 2]], [['ab', 0]], [['ab', 2.5]], [['ab', 2 ** 53 - 1]], [['ab', 2, 2]]])
    assert.equal(structure({ list }), false, JSON.stringify(list))
})

test('a check that is written by hand cannot bring a limit into the reader', () => {
  const isShort = (value: unknown): value is string => typeof value === 'string' && value.length < 9
  assert.throws(() => withoutLimits(new Map())(object({ name: optional(isShort) })), /the check "isShort"/)
})

const kit = newest('s')
kit.configure({ rate: { jobs: 5, perMs: 1000 }, groupRate: { jobs: 7, perMs: 1000 } })
kit.work('s', 2)
kit.add('waits', { group: 'g', priority: 3, meta: [['entry', '"meta"']], settings: { attempts: 4 } })
kit.finish('waits', 'snoozed', {
  waits: [{ kind: 'message', name: 'w', durationMs: 9, messages: ['m'] }],
  nextOutcome: 6,
})
kit.add('failed')
kit.finish('failed', 'failed', { error: 'error', stack: 'stack', retryInMs: null })
kit.transact([set('key', { json: '"value"' })])
kit.run({ op: 'schedule', name: 'n', timing: { kind: 'every', everyMs: 5 }, missed: 'skip', job: null, json: '7' })
kit.run({ op: 'backup', member: 'n1', outcome: { kind: 'failed', reason: 'reason' } })
kit.run({ op: 'roster', permanent: ['kept'], lostListeners: [] })
kit.run({ op: 'listeners', members: ['hears'], lastCommand: 0 })
kit.run({ op: 'repair', member: 'n1', from: 'source' })
const signature = {
  id: '1',
  action: 'a',
  subject: 'q',
  detail: 'detail',
  by: 'ana',
  node: 'n1',
  state: 'done',
} as const
kit.apply({ kind: 'store', key: 'k', payload: signed(commandOf({ op: 'note', isAction: true }), signature) })

function nested(levels: number): string {
  return '['.repeat(levels) + ']'.repeat(levels)
}

function longer(length: number): string {
  return JSON.stringify('x'.repeat(length + 1))
}

async function changed(before: string | RegExp, after: string): Promise<string> {
  const saved = await textOf(kit.store)
  const edited = saved.replace(before, after)
  assert.notEqual(edited, saved)
  return edited
}

for (const [what, before, after] of [
  ['more waits', /(?<="open":\[)\{.*?\}/, `${'$&,'.repeat(maxWaits)}$&`],
  ['more messages of a wait', '"anyOf":"m"', `"anyOf":${longer(20_000)}`],
  ['a higher outcome', '"nextOutcome":6', `"nextOutcome":${limits.outcomeNumber + 1}`],
  ['more attempts', '"attempts":4', `"attempts":${limits.count + 1}`],
  ['a lower priority', '"g",3', `"g",${-limits.count - 1}`],
  ['a longer id', '["failed"', `[${longer(limits.nameLength)}`],
  ['a longer name of a queue', '"name":"q"', `"name":${longer(100)}`],
  ['a longer name in the meta', '"entry"', longer(limits.nameLength)],
  ['a longer error', '"error":"error"', `"error":${longer(limits.errorLength)}`],
  ['a longer stack', '"stack":"stack"', `"stack":${longer(limits.stackLength)}`],
  ['a higher rate', '"jobs":5', `"jobs":${limits.rate + 1}`],
  ['more starts of a group', /(?<=^g .*"startsMs":\[)/m, '0,'.repeat(limits.rate)],
  ['a longer interval', '"everyMs":5', `"everyMs":${limits.durationMs + 1}`],
  ['a longer failure of a backup', '"reason":"reason"', `"reason":${longer(limits.backupFailureLength)}`],
  ['more permanent members', '"kept"', `${'"kept",'.repeat(200)}"kept"`],
  ['more listeners', '"hears"', `${'"hears",'.repeat(200)}"hears"`],
  ['a longer source of a repair', '"source"', longer(limits.nameLength)],
  ['a longer detail in the audit record', '"detail":"detail"', `"detail":${longer(maxTextLength)}`],
  ['a deeper value', '"value"', nested(maxJsonDepth + 2)],
  ['a deeper entry of the meta', '"meta"', nested(maxJsonDepth + 2)],
  ['a deeper result', '{"ok":true}', nested(maxJsonDepth + 2)],
  ['a deeper unknown field', '"everyMs":5', `"everyMs":5,"more":${nested(maxJsonDepth + 2)}`],
] as const) {
  test(`a snapshot with ${what} than a command may have loads unchanged`, async () => {
    const saved = await changed(before, after)
    assert.deepEqual(linesOf(await textOf(await storeFrom(saved, kit.index))), linesOf(saved))
  })
}

test('a snapshot with more lines than the audit record keeps loads the newest ones', async () => {
  const saved = await changed(/^u .*\n/m, '$&'.repeat(maxAuditLines + 1))
  const counted = saved.replace(/^end (\d+)/m, (_, count) => `end ${Number(count) + maxAuditLines}`)
  assert.equal((await storeFrom(counted, kit.index)).audit.lines.length, maxAuditLines)
})

for (const [what, before, after] of [
  ['an id that no kept id can hold', '["failed"', `[${longer(0xffff)}`],
  ['a name of a queue that needs an escape', '"name":"q"', '"name":"q/r"'],
  ['a time without a date', /"startedMs":\d+/, `"startedMs":${limits.unixMs + 1}`],
  ['a duration whose sums are not exact', '"everyMs":5', `"everyMs":${Number.MAX_SAFE_INTEGER}`],
  ['a carriage return in a value of a job', '"meta"', '\r"meta"'],
  ['a value that is too deep to print', '"meta"', nested(maxRowDepth + 1)],
  ['an unknown field that is too deep to print', '"everyMs":5', `"everyMs":5,"more":${nested(maxRowDepth)}`],
  ['an index that cannot be printed', /(?<=^k \["k",)\d+/m, '{"toString":0}'],
] as const) {
  test(`a snapshot with ${what} is refused`, async () => {
    await assert.rejects(storeFrom(await changed(before, after), kit.index), { message: /^Line \d+ of the store / })
  })
}
