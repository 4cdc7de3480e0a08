import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ownFrames } from '../../../../src/dashboard/views/job/frames.ts'

/** Lines that begin with a minus belong to libraries. */
const stacks = {
  JavaScript: [
    ' Error: No address',
    '-    at check (/app/node_modules/carrier/index.js:4:9)',
    '     at ship (/app/orders.js:12:3)',
    '-    at process.processTicksAndRejections (node:internal/process/task_queues:105:5)',
    ' Caused by: Error: 422',
    '     at file:///app/post.js:1:1',
    '-    at async Promise.all (index 0)',
  ],
  Python: [
    ' Traceback (most recent call last):',
    '-  File "/usr/lib/python3.12/threading.py", line 1010, in run',
    '-    self._target()',
    '   File "/app/orders.py", line 12, in ship',
    '     post(address)',
    '-  File "/app/.venv/lib/python3.12/site-packages/carrier.py", line 4, in post',
    '-    raise ValueError("No address")',
    '-    ^^^^^',
    ' ValueError: No address',
  ],
  Go: [
    ' goroutine 7 [running]:',
    '-runtime/debug.Stack()',
    '-\t/usr/local/go/src/runtime/debug/stack.go:26 +0x5e',
    ' main.ship({0x1, 0x2})',
    ' \t/app/runtime/orders.go:12 +0x25',
    '-example.com/carrier.Post()',
    '-\t/root/go/pkg/mod/example.com/carrier@v1.0.0/post.go:4 +0x1d',
    '-created by sync.(*WaitGroup).Go in goroutine 1',
    '-\t/usr/local/go/src/sync/waitgroup.go:237 +0x73',
  ],
}
const textOf = (lines: readonly string[]) => lines.map((line) => line.slice(1)).join('\n')

for (const [language, lines] of Object.entries(stacks))
  test(`a stack of ${language} shows its messages and the user's frames`, () => {
    const hidden = language === 'Python' ? 2 : 3
    assert.deepEqual(ownFrames(textOf(lines)), { text: textOf(lines.filter((line) => line[0] === ' ')), hidden })
  })

test('a stack without a frame of the user, or of another language, stays whole', () => {
  for (const text of ['Error: no\n    at node:internal/main:1:1', "orders.rb:12:in 'ship'"])
    assert.deepEqual(ownFrames(text), { text, hidden: 0 })
})
