// The workflows in .github/ run all that `.ci/run` and the README do. The stage `workflows` checks their syntax.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { test } from 'node:test'
import { load } from 'js-yaml'
import { examplesOf } from '../../tools/cluster/manual-examples.ts'

const textOf = (name: string) => readFileSync(`.github/workflows/${name}`, 'utf8')
const stagesOf = (name: string) => load(textOf(name)).jobs.stages.strategy.matrix.stage

/** The words of an array in `.ci/run`. */
function listed(name: string): readonly string[] {
  const array = new RegExp(`^${name}=\\(([^)]*)\\)`, 'm').exec(readFileSync('.ci/run', 'utf8'))
  return array?.[1]?.match(/[\w-]+/g) ?? assert.fail(`.ci/run has no ${name}`)
}

test('the workflows run every stage of the gate and of the soak', () => {
  // The stage `image` only saves time for `systemd`.
  const preparing = [...listed('install'), 'image']
  assert.deepEqual(
    stagesOf('ci.yml'),
    listed('rounds').filter((stage) => !preparing.includes(stage)),
  )
  assert.deepEqual(stagesOf('soak.yml'), listed('soak'))
})

test("the workflow for macOS runs the README's two commands", () => {
  const commands = load(textOf('ci.yml')).jobs.macos.steps.flatMap(({ run }) => run ?? [])
  assert.deepEqual(commands, examplesOf('README.md')[0]?.code.trim().split('\n'))
})

test('a workflow may only read the repository, and needs no secret', () => {
  for (const name of readdirSync('.github/workflows')) {
    assert.deepEqual(textOf(name).match(/permissions:.*(\n {2,}.*)*/g), ['permissions:\n  contents: read'], name)
    assert.doesNotMatch(textOf(name), /secrets/, name)
  }
})
