// The directed tests of slow/own-reason.test.ts. One of them always fails, so the name of this file is not a test's.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { nameOf, withdraw } from './account.ts'

describe('a withdrawal', () => {
  it('never overdraws', () => assert.equal(withdraw({ balance: 1 }, 2).balance, 1))
})
it('an account needs no owner', () => assert.equal(nameOf({ balance: 0 }), 'nameless'))
it('a broken test', () => assert.fail())
it('a skipped test', { skip: true }, () => assert.fail())
