// The list of releases agrees with the history, and all callers share one build of a release.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { test } from 'node:test'
import {
  buildPreviousRelease,
  commitOfRelease,
  previousRelease,
  whyNoPreviousRelease,
} from '../../../../scripts/harness/previous-release.ts'
import { namedReleases } from '../../../../scripts/release/list.ts'
import { soakTest } from '../../../tools/variants.ts'

const skip = whyNoPreviousRelease()
const output = (program: string, ...words: string[]) => execFileSync(program, words, { encoding: 'utf8' })

test('the commit of each listed release has its version', { skip }, () => {
  for (const { version } of namedReleases)
    assert.equal(JSON.parse(output('git', 'show', `${commitOfRelease(version)}:package.json`)).version, version)
})

soakTest('callers at the same time and later get one build of a commit, however they name it', { skip }, async () => {
  const commit = commitOfRelease(previousRelease)
  const [release, other] = await Promise.all([buildPreviousRelease(commit), buildPreviousRelease(commit.slice(0, 9))])
  assert.deepEqual(other, release)
  assert.equal(output(process.execPath, release.program, '--version'), `${previousRelease}\n`)
  const { ino, ctimeMs } = statSync(release.program)
  const later = statSync((await buildPreviousRelease(commit)).program)
  assert.deepEqual([later.ino, later.ctimeMs], [ino, ctimeMs])
  await assert.rejects(buildPreviousRelease('no-such-commit'), /Cannot find the earlier commit/)
})
