// Releases 0.6 and 0.7 have written the logs in released/: commands, their results, and some snapshots.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { it } from 'node:test'
import { beginOf } from '../../../src/js/machine/log-commands.ts'
import { defineMachine } from '../../../src/js/machine/machine.ts'
import { rulesOf } from '../../../src/js/machine/rules.ts'
import { Log } from './log.ts'
import { program } from './released/atomic-program.ts'
import { first, second } from './released/program.ts'

function entriesOf(name: string) {
  const lines = readFileSync(new URL(`released/${name}`, import.meta.url), 'utf8').trim()
  return lines.split('\n').map((line) => JSON.parse(line))
}

const entries = entriesOf('log.jsonl')
const programs = {
  'the same program with `atomic: false`': { ...second, atomic: false },
  'a later, atomic version': { ...second, version: 3, state: () => ({}) },
}

for (const [name, definition] of Object.entries(programs))
  it(`${name} replays a log of release 0.6 from each snapshot, with the same results, snapshots and digests`, () => {
    const starts = entries.filter(({ snapshot }) => snapshot !== undefined)
    assert.equal(starts.length, 7)
    for (const start of starts) {
      const { replica } = new Log(defineMachine(definition), start.snapshot)
      const begun = [[replica.write(), start.snapshot]]
      for (const { command, nowMs, version, result, snapshot } of entries.slice(entries.indexOf(start) + 1)) {
        assert.equal(replica.apply(structuredClone(command), nowMs, version), result)
        if (snapshot !== undefined) begun.push([replica.write(), snapshot], [replica.writeForDigest(), snapshot])
      }
      // The texts are taken only now, after the later commands.
      for (const [portions, expected] of begun) assert.equal([...portions].join(''), expected)
    }
  })

it('a plain machine begins with the same command as in release 0.6', () => {
  assert.deepEqual(beginOf(rulesOf({ ...first, atomic: false })), entries[1].command)
})

it('an atomic machine replays random commands of release 0.7 with the same results, hashes, snapshots and digests', () => {
  const log = entriesOf('atomic-log.jsonl')
  for (const first of [0, 1, 201]) {
    const { replica } = new Log(defineMachine(program), first === 0 ? '{"machine":1}\n' : log[first - 1].snapshot)
    for (const { command, result, snapshot, digest } of log.slice(first)) {
      assert.equal(replica.apply(command, 0, 1), result, JSON.stringify(command))
      if (snapshot === undefined) continue
      assert.equal([...replica.write()].join(''), snapshot)
      assert.equal([...replica.writeForDigest()].join(''), digest)
    }
  }
})
