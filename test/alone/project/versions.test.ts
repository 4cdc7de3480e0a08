// Every page names the current release, except where it speaks of an earlier one on purpose.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { namedReleases } from '../../../scripts/release/list.ts'
import { readPages, withCurrentRelease } from '../../../scripts/release/pages.ts'
import { version } from '../../../src/common/package.ts'

const pages = readPages('.')

test('no page names an earlier release where the current one belongs', () => {
  for (const path of ['README.md', 'scripts/README.md', 'scripts/containers/compose.yaml', 'docs/examples/seats.mjs'])
    assert.ok(pages.has(path), path)
  const known = namedReleases.map((release) => release.version)
  const outdated = [...pages].flatMap(([path, text]) => {
    const corrected = withCurrentRelease(text, known, version).split('\n')
    return text.split('\n').flatMap((line, at) => (line === corrected[at] ? [] : [`${path}:${at + 1}: ${line}`]))
  })
  const advice = `Write ${version} in these lines. To name an earlier release on purpose, write two numbers, such as 0.10.`
  assert.equal(outdated.length, 0, [advice, ...outdated].join('\n'))
})

test('a version counts in the name of a package, in output and in prose, but not in an address or in history', () => {
  const corrected = (text: string) => withCurrentRelease(text, ['0.4.0'], '0.5.0')
  for (const text of [
    'dpkg -i raft-sidecar_X_amd64.deb',
    'from raft-sidecar-X.tgz',
    'pip install raft_sidecar-X-py3-none-any.whl',
    'image: raft-sidecar:X',
    'go get example.com/raft-sidecar/src/go@vX',
    'n1  leader  X  20.20.2',
    'This is release X.',
  ])
    assert.equal(corrected(text.replace('X', '0.4.0')), text.replace('X', '0.5.0'))
  assert.equal(corrected('raft-sidecar-0.1.7.tgz'), 'raft-sidecar-0.5.0.tgz')
  for (const text of [
    '10.0.4.0 and 0.4.0.1',
    'Node.js 20.4.0',
    'release 0.4',
    'Backups since 0.4.0 open.',
    'Before release 0.4.0, it failed.',
    'It needs 0.4.0 or later.',
  ])
    assert.equal(corrected(text), text)
})
