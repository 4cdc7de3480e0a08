// The record of who did what is part of the store, and says only what its entries have changed.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { maxAuditLines, maxSilenceMs } from '../../../src/server/store/audit/audit.ts'
import { type Signature, signed } from '../../../src/server/store/audit/signature.ts'
import type { StoreCommand } from '../../../src/server/store/command.ts'
import { DrivenStore, newest } from '../../tools/store/driven-store.ts'
import { commandOf, storeFrom, textOf } from '../../tools/store/store-kit.ts'

type Command = Exclude<StoreCommand, { readonly op: 'set' }>

const ana: Signature = { id: '1', action: 'a', subject: 'q', detail: null, by: 'ana', node: 'n1', state: 'done' }
const cancelTwo = { op: 'remove-jobs', queue: 'q', state: 'waiting', count: 2 } as const
const note = (isAction: boolean) => ({ op: 'note', isAction }) as const

function run(kit: DrivenStore, command: Command, fields: Partial<Signature> = {}, key: string | null = null) {
  return kit.apply({ kind: 'store', key, payload: signed(commandOf(command), { ...ana, ...fields }) })
}

function linesOf({ store }: Pick<DrivenStore, 'store'>) {
  return store.audit.lines.map(({ state, count }) => [state, count])
}

function withJobs(count: number): DrivenStore {
  const kit = newest()
  for (let left = count; left > 0; left--) kit.add()
  return kit
}

test('an action of several entries has one line, which counts what they have changed', () => {
  const kit = withJobs(3)
  for (const _ of [1, 2, 3]) run(kit, cancelTwo, { state: 'running' })
  assert.deepEqual([linesOf(kit), kit.store.audit.endedAfter(0)], [[['running', 3]], []])
  run(kit, note(false))
  assert.deepEqual(linesOf(kit), [['done', 3]])
  assert.equal(kit.store.audit.endedAfter(kit.index - 1).length, 1)
  assert.equal(kit.store.audit.endedAfter(kit.index).length, 0)
})

test('the action of a node that has died ends as interrupted, with its exact count', async () => {
  const kit = withJobs(5)
  run(kit, cancelTwo, { state: 'running' })
  run(kit, note(true), { id: 'removal', state: 'running' })
  const loaded = await storeFrom(await textOf(kit.store), kit.index)
  const { index } = kit
  assert.equal(kit.store.countsTime, true)
  kit.pass(maxSilenceMs - 1)
  assert.deepEqual(kit.store.audit.endedAfter(0), [])
  kit.pass(1)
  assert.deepEqual(linesOf(kit), [
    ['interrupted', 2],
    ['interrupted', null],
  ])
  for (const entry of kit.log.slice(index)) loaded.apply(entry)
  assert.deepEqual(loaded.audit.lines, kit.store.audit.lines)
})

test('what changes nothing leaves no line', () => {
  const kit = newest()
  const timing = { kind: 'every', everyMs: 1000 } as const
  const commands: readonly Command[] = [
    { op: 'configure', queue: 'q', settings: { attempts: 3, paused: false, rate: { jobs: 1, perMs: 5 } } },
    { op: 'schedule', name: 's', timing, missed: 'skip', job: { queue: 'q' }, json: '1' },
  ]
  for (const command of [...commands, ...commands]) run(kit, command)
  run(kit, cancelTwo)
  run(kit, { op: 'unschedule', name: 'none' })
  run(kit, { op: 'delete-prefix', prefix: 'none' })
  run(kit, { op: 'retry-job', queue: 'q', id: 'none' })
  run(kit, note(true), { state: 'running' })
  run(kit, note(false), { state: 'refused' })
  assert.deepEqual(
    kit.store.audit.lines.map(({ detail }) => detail),
    ['attempts=3 rate=1/5ms', null],
  )
})

test('the record keeps a thousand lines, and hourly backups do not push the others out', () => {
  const kit = newest()
  const ids = () => kit.store.audit.lines.map(({ id }) => id)
  run(kit, note(true), { id: 'first' })
  for (let at = 0; at < maxAuditLines; at++) run(kit, note(true), { id: `backup ${at}`, action: 'download-backup' })
  assert.deepEqual([ids().length, ...ids().slice(0, 2)], [maxAuditLines, 'first', 'backup 1'])
  for (let at = 0; at < maxAuditLines; at++) run(kit, note(true), { id: `other ${at}` })
  assert.deepEqual([ids().length, ids()[0]], [maxAuditLines, 'other 0'])
})

test('a repeat of a request is the same command, whichever node has signed it', () => {
  const kit = withJobs(2)
  run(kit, cancelTwo, {}, 'key')
  const first = kit.store.find('key') ?? assert.fail('the key is unknown')
  const isSame = (payload: Uint8Array) => kit.store.isSame({ kind: 'store', payload }, first)
  assert.equal(isSame(signed(commandOf(cancelTwo), { ...ana, id: '2', node: 'n2' })), true)
  assert.equal(isSame(commandOf(cancelTwo)), true)
  assert.equal(isSame(signed(commandOf({ ...cancelTwo, count: 1 }), ana)), false)
})

test('an earlier cluster version ignores a signature, as its releases do', () => {
  const kit = new DrivenStore()
  kit.run({ op: 'version', version: since.audit - 1 })
  kit.add()
  assert.deepEqual([run(kit, cancelTwo), linesOf(kit)], [{ ok: true, count: 1 }, []])
})
