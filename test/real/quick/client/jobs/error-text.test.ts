import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runInNewContext } from 'node:vm'
import { errorTextOf } from '../../../../../src/js/client/jobs/error-text.ts'

function connect(message: string): Error {
  return new Error(message)
}

test('the text of an error has its causes and its inner errors, and the stack has their frames', () => {
  const cause = new AggregateError([connect('refused ::1'), connect('refused 127.0.0.1')])
  const { error, stack = '' } = errorTextOf(new TypeError('fetch failed', { cause }))
  assert.equal(error, 'fetch failed: AggregateError (refused ::1; refused 127.0.0.1)')
  assert.match(stack, /^TypeError: fetch failed\n +at .*\nCaused by AggregateError: \n +at /s)
  assert.match(stack, /\nContains Error: refused 127.0.0.1\n +at connect /)
})

test('long messages, deep stacks and many errors stay within the limits, and hide no cause', () => {
  const deep = Object.assign(new Error('x'.repeat(50_000)), { stack: '    at deep\n'.repeat(5000) })
  const many = new AggregateError(Array(1000).fill(deep), 'many', { cause: connect('root') })
  const { error, stack = '' } = errorTextOf(many)
  assert.deepEqual([error.length, stack.length <= 8000], [2000, true])
  assert.match(stack, /at deep.*Caused by Error: root\n +at connect /s)
  assert.match(errorTextOf(new AggregateError(Array(7).fill('no'))).error, /no; and 2 more\)$/)
})

test('other properties of an error are not stored', () => {
  const text = errorTextOf(Object.assign(new Error('401'), { headers: { authorization: 'secret' } }))
  assert.doesNotMatch(JSON.stringify(text), /secret/)
})

test('every thrown value has a text', () => {
  const circle = new Error('again')
  circle.cause = circle
  const { proxy, revoke } = Proxy.revocable({}, {})
  revoke()
  for (const [thrown, expected] of [
    ['plain', /^plain$/],
    [undefined, /^undefined$/],
    [new Error('outer', { cause: Object.create(null) }), /^outer: .*null prototype/],
    [runInNewContext('new Error("other realm")'), /^other realm$/],
    [circle, /^again: again: again: again$/],
    [proxy, /cannot be read/],
  ] as const) {
    assert.match(errorTextOf(thrown).error, expected)
  }
  assert.equal(errorTextOf('plain').stack, undefined)
})
