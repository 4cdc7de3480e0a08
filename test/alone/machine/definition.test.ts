// A wrong definition fails at defineMachine. types.ts has what the compiler refuses.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { defineMachine } from '../../../src/js/machine/machine.ts'

const valid = { state: () => ({ count: 0 }), commands: { add: (state) => ++state.count } }

it('a wrong definition is a TypeError with its remedy', () => {
  class Commands {
    add() {}
  }
  for (const [change, message] of [
    [{ command: {} }, /option `command`: it takes version, state, commands, upgrades/],
    [{ version: '2' }, /`version` is '2'\. Give /],
    [{ version: 0 }, /`version` is 0\. Give /],
    [{ state: { count: 0 } }, /`state` is not a function\. Give a function that returns an object/],
    [{ state: () => {} }, /`state` returns undefined\. Give a function that returns an object/],
    [{ state: () => 0 }, /`state` returns 0/],
    [{ state: async () => ({}) }, /`state` is async/],
    [{ state: () => ({ url: new URL('http://a') }) }, /state\.url is an instance of URL.* Use plain objects/],
    [{ commands: undefined }, /it has no `commands`\. Give a plain object of functions/],
    [{ commands: new Commands() }, /it has no `commands`/],
    [{ commands: { limit: 5 } }, /the command `limit` is not a function/],
    [{ commands: { async pay() {} } }, /the command `pay` is async\. .* addJob/],
    [{ commands: { *pay() {} } }, /the command `pay` is a generator/],
    ...['read', 'close', 'then'].map((name) => [{ commands: { [name]() {} } }, /Rename it/]),
    [{ upgrades: { 2() {} } }, /upgrade 2 would never run, because `version` is 1\. Set `version: 2`/],
    [{ version: 2, upgrades: { v2() {} } }, /has the key `v2`/],
    [{ version: 2, upgrades: { 1() {} } }, /has the key `1`/],
    [{ version: 2, upgrades: [() => {}] }, /`upgrades` is not a plain object/],
    [{ version: 2, upgrades: { 2: {} } }, /upgrade 2 is not a function/],
    [{ version: 2, upgrades: { async 2() {} } }, /upgrade 2 is async/],
  ])
    assert.throws(
      () => defineMachine({ ...valid, ...change }),
      (error) => error instanceof TypeError && !assert.match(error.message, message),
    )
  assert.throws(() => defineMachine(), /it got undefined\. Give \{ state, commands \}/)
})

it('start refuses a wrong option before it listens', async () => {
  for (const [options, message] of [
    [{ prot: 8080 }, /option `prot`/],
    [{}, /without a secret: set APP_SECRET/],
    [{ port: Number.NaN }, /`port: NaN`/],
    [{ port: 70_000 }, /on the port 70000/],
  ])
    await assert.rejects(defineMachine(valid).start(options), message)
})
