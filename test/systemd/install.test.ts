// `npm run test:systemd` runs scripts/install.sh on real machines. This file only checks its text.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { fleet, lost, statusOf } from '../statuses.ts'

const script = fileURLToPath(new URL('../../scripts/install.sh', import.meta.url))
const missing = spawnSync('shellcheck', ['--version']).error !== undefined && 'shellcheck is not installed'

it('shellcheck finds nothing in the installation script', { skip: missing }, () => {
  const { status, stdout } = spawnSync('shellcheck', [script], { encoding: 'utf8' })
  assert.equal(status, 0, stdout)
})

/** The status of one of 50 members, of which 30 are lost, and so many of the five voters are down. */
function inFleet(self: number, down: number): string {
  const isDown = (number: number) => number <= 5 && number > 5 - down
  const members = fleet((number) => ({ self: number === self, reachable: !isDown(number), ...(number > 20 && lost) }))
  return JSON.stringify(statusOf({ members }))
}

function restart(answer: string) {
  const program = `console.log(process.argv.includes('--wait') ? 'wait' : process.env.ANSWER)`
  const functions = `eval "$(sed -n '/^fail()/,/^}/p; /^can_stop()/,/^}/p; /^restart()/,/^}/p' "$0")"`
  const run = `${functions}; start() { echo start; }; sleep() { :; }; restart orders`
  const env = { ...process.env, ANSWER: answer, node: process.execPath, program: `--eval=${program}` }
  return spawnSync('sh', ['-c', run, script], { encoding: 'utf8', env })
}

const answers: readonly (readonly [title: string, answer: string, steps: string])[] = [
  // It runs with the API_TOKEN or API_LISTEN from before the change, so nothing is known about the other nodes.
  ['refuses the new token', '{"error":{"code":"unauthorized"}}', 'start\nwait\n'],
  ['is not at the new address', '{"error":{"code":"unreachable"}}', 'start\nwait\n'],
  // It would wait in vain until the other machines have changed, too.
  ['waits for its cluster', '{"error":{"code":"not-founded"}}', 'start\n'],
  ['has no leader', '{"leader":null}', 'start\n'],
  ['votes beside many lost members', inFleet(1, 1), 'start\nwait\n'],
  ['stands by while two voters are down', inFleet(6, 2), 'start\nwait\n'],
]
for (const [title, answer, steps] of answers) {
  it(`a node that ${title} restarts, ${steps.includes('wait') ? 'and the next one follows when it is ready' : 'and nothing waits for it'}`, () => {
    const { stdout, stderr } = restart(answer)
    assert.deepEqual([stdout, stderr], [steps, ''])
  })
}

it('a voter does not restart while two others are down, however many members stand by', () => {
  const { stdout, stderr } = restart(inFleet(1, 2))
  assert.equal(stdout, '')
  assert.match(stderr, /writes would stop: n1 does not reach n4/)
  assert.doesNotMatch(stderr, /lost/)
})
