// The memory limits of the cgroups above that of a node.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parentLimitBytes } from '../../../src/server/sidecar/memory-limit.ts'

const version1 = '5:cpu:/x\n4:memory:/a/b\n0::/a/b\n'
const limit = 'memory.limit_in_bytes'

for (const [name, groups, files, expected] of [
  ['that of a slice', '0::/a/b\n', { 'a/memory.max': '500\n', 'a/b/memory.max': 'max\n' }, 500],
  [
    'the lowest of several',
    '0::/a/b/c\n',
    { 'memory.max': '900', 'a/memory.high': '300', 'a/b/memory.max': '700' },
    300,
  ],
  ['that of a container around systemd', '0::/a\n', { 'memory.max': '900' }, 900],
  ['none, if only the own cgroup has one', '0::/a/b\n', { 'a/memory.max': 'max', 'a/b/memory.max': '5' }, Infinity],
  ['that of a slice of version 1', version1, { [`memory/a/${limit}`]: '500', [`memory/a/b/${limit}`]: '9000' }, 500],
  ['none in a container of version 1', version1, { [`memory/${limit}`]: '500' }, Infinity],
  ['none without cgroups', '', {}, Infinity],
] as const) {
  test(`the limit of the parents is ${name}`, () => {
    const texts: Record<string, string> = { ...files, '/proc/self/cgroup': groups }
    assert.equal(
      parentLimitBytes((path) => texts[path.replace('/sys/fs/cgroup/', '')] ?? ''),
      expected,
    )
  })
}
