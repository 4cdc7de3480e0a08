// The check of a backup reads each line alone. It must agree with the reader that loads the store.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { clusterVersions, newestVersion, since } from '../../../../src/common/cluster-version.ts'
import { InvalidSnapshotError } from '../../../../src/server/base/errors.ts'
import { checkStoreLines, decodeStore } from '../../../../src/server/store/snapshot.ts'
import { Random } from '../../../tools/random.ts'
import { newest } from '../../../tools/store/driven-store.ts'
import { textOf } from '../../../tools/store/store-kit.ts'

const metadata = { lastIncluded: { index: 2 ** 40, term: 1 }, clusterTimeMs: Number.MAX_SAFE_INTEGER }
const check = (text: string) => checkStoreLines(Readable.from(Buffer.from(text)), metadata, async () => {})
const load = (text: string) => decodeStore(Readable.from(Buffer.from(text)), metadata, async () => {})

const released = clusterVersions
  .filter((version) => version >= since.tables && version < newestVersion)
  .flatMap((version) => {
    const read = (name: string) =>
      readFileSync(new URL(`../fixtures/cluster-version-${version}/${name}.txt`, import.meta.url), 'utf8')
    const entries = read('log').split('\n').length - 1
    return [read(`store-${entries / 2}`), read(`store-${entries}`)]
  })

const head = `raft-sidecar-store 1 {"clusterTimeMs":0,"maxKeys":1,"version":${newestVersion}}`
const storeOf = (...lines: string[]) => `${[head, ...lines].join('\n')}\nend ${lines.length + 1}\n`

test('the stores of all releases pass the check, and so do random ones', async () => {
  for (const text of released) await check(text)
  const [kit, random] = [newest('s0'), new Random(testSeed)]
  for (let step = 1; step <= 1000; step++) {
    kit.runAny(random)
    if (step % 50 === 0) await check(await textOf(kit.store))
  }
})

test('each kind of line is refused with a head of another shape, or without the value that it needs', async () => {
  const lines = new Map(released.flatMap((text) => text.match(/^\w .*/gm) ?? []).map((line) => [line[0], line]))
  assert.equal([...lines.keys()].sort().join(''), 'abcdefgijklmnopqrux')
  for (const [kind = '', line] of lines) {
    const wrong = [line.replace(/ [^\t]*/, ' true'), ...('acijm'.includes(kind) ? [line.replace(/\t.*/, '')] : [])]
    for (const each of wrong) await assert.rejects(check(storeOf(each)), InvalidSnapshotError, each)
  }
  for (const kind of 'ahstvwyz?') await assert.rejects(check(storeOf(`${kind} true`)), InvalidSnapshotError, kind)
})

test('the check keeps no line, so only loading finds a key that is there twice', async () => {
  const text = storeOf('i ["a",1,1]\t1', 'i ["a",1,1]\t2')
  await check(text)
  await assert.rejects(load(text), /same key/)
})

test('a truncated store, or one of a later cluster version, does not pass', async () => {
  await assert.rejects(check(`${head}\n`), /truncated/)
  await assert.rejects(check(storeOf().replace(`${newestVersion}}`, `${newestVersion + 1}}`)), /only a later release/)
})
