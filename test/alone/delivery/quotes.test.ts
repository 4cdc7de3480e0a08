// What the node reads from a failing answer, and what it repeats of it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonWithoutQuotes, withoutErrorTexts } from '../../../src/server/api/cluster/error-texts.ts'
import {
  judgeApplyAnswer,
  judgeListenerAnswer,
  judgePositionAnswer,
  judgeRestoreAnswer,
  judgeSnapshotAnswer,
  startOf,
} from '../../../src/server/delivery/http/answers.ts'
import { censorOf } from '../../../src/server/delivery/http/censor.ts'
import { commands } from './kit.ts'

const answer = (status: number, body: string) => ({ status, body, retryAfter: null })

test('an error page is quoted by its text, and other text keeps its angle brackets', () => {
  const style = `<style>${'h1 > b {color:red} '.repeat(500)}</style>`
  for (const [body, text] of [
    [`<!doctype html><title>Oops</title>${style}<h1>Oops</h1><p>&quot;a&#x22; &#60; b</p>`, 'Oops "a" < b'],
    ['\r\n<HTML><title>502</title><!-- <b>x</b> --><SCRIPT>a<b</SCRIPT>nginx<style>cut', '502 nginx'],
    ['Cannot cast List<String>\r\n\tat \u001b[31mMain', 'Cannot cast List<String> at [31mMain'],
    ['<html></html>', null],
    ['<a'.repeat(500_000), `${'<a'.repeat(500)}…`],
  ] as const)
    assert.equal(startOf(answer(500, body)), text)
})

test("a quote has no part of the listener's path or query, however the server writes it", () => {
  const url = new URL('http://app/raft/commands/swordfish/k3y%2Fpart2two?token=hunter+twelve&Zm9vYmFy==&x=%')
  const censor = censorOf(url)
  const target = url.pathname + url.search
  const escaped = [target.replaceAll('/', '\\/'), `<p>${target.replaceAll('/', '&#47;').replaceAll('&Z', '&amp;Z')}`]
  const decoded = `${decodeURIComponent(url.pathname)} {"token":"hunter twelve"}`
  for (const body of [target, target.toUpperCase(), encodeURIComponent(target), decoded, ...escaped])
    for (const status of [302, 404, 500])
      assert.doesNotMatch(startOf({ ...answer(status, body), censor }) ?? '', /sword|k3y|part2|hunter|twelve|Zm9v/i)
  assert.equal(censor('No route swordfish.', 404), 'No route ***.')
  assert.equal(censor('commands is not iterable', 500), 'commands is not iterable')
  assert.equal(censorOf(new URL('http://app'))('Cannot POST /', 404), 'Cannot POST /')
})

test('the open status port gets no quote of any answer, also from a sentence that was cut', () => {
  const judges = [
    (each) => judgeListenerAnswer(each, 0),
    (each) => judgeApplyAnswer(each, commands(1, 1), 0),
    (each) => judgeRestoreAnswer(each, true, 0),
    (each) => judgeSnapshotAnswer(each, 'private', true),
    judgePositionAnswer,
  ]
  const bodies = ['private', '" private \\', '{"index":1,"reason":"private"}', '{"error":"Cannot private"}']
  let quoting = 0
  for (const judge of judges)
    for (const each of [200, 302, 400, 404, 409, 422, 500].flatMap((status) =>
      bodies.map((body) => answer(status, body)),
    )) {
      let reason: string
      try {
        reason = judge(each)?.reason ?? ''
      } catch (error) {
        reason = error.message
      }
      if (reason.includes('private')) quoting++
      const cut = reason.slice(0, reason.indexOf('private') + 7)
      const shown = jsonWithoutQuotes([{ reason }, { deliveries: cut }, { what: `The last error: ${reason}` }])
      assert.doesNotMatch(shown, /private/)
    }
  assert.ok(quoting > 100)
})

test('positionTimestamp is understood as databases print it, and is otherwise refused with an example', () => {
  const judge = (positionTimestamp: unknown) =>
    judgeListenerAnswer(answer(409, JSON.stringify({ position: 4, positionTimestamp })), 0)
  for (const text of ['2030-01-01T08:00:00.120Z', '2030-01-01 09:00:00.12+01', '2030-01-01T13:30:00.120000+05:30'])
    assert.deepEqual(judge(text), { type: 'elsewhere', position: 4, timestampMs: Date.UTC(2030, 0, 1, 8, 0, 0, 120) })
  assert.equal(judge('2030-01-01T08:00Z').timestampMs, Date.UTC(2030, 0, 1, 8))
  for (const none of [null, undefined, '']) assert.deepEqual(judge(none), { type: 'elsewhere', position: 4 })
  for (const wrong of ['2030-01-01 08:00:00', '2030-13-01T08:00:00Z', 1893484800.12, {}])
    assert.deepEqual([judge(wrong).kind, /such as "2030/.test(judge(wrong).reason)], ['misconfigured', true])
})

test('the status without a token hides the error of a command that an older member reports', () => {
  const unsafeThrows = { count: 1, last: { index: 7, command: 'pay', message: 'card 4242' } }
  const status = { store: {}, members: [{ report: { instance: { unsafeThrows } } }] }
  assert.doesNotMatch(JSON.stringify(withoutErrorTexts(status as never)), /4242/)
})
