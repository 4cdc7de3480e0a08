// The example of README.md, for the tests that follow it as a reader would.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { until } from '../../../scripts/harness/until.ts'
import { type Example, examplesOf } from './manual-examples.ts'
import { assertAsShown } from './shown-output.ts'

const [program, start, propose, read, lookUp] = examplesOf('README.md').slice(1) as [
  Example,
  Example,
  Example,
  Example,
  Example,
]

export const firstExample = { program: program.code, start: start.code }

/** Returns the commands of a page that build the package in a clone, and that install it in a new folder. */
export function installingCommands(clone: string, page = 'README.md') {
  const commands = /`(npm ci && npm run package [^`]+)`[^`]+`(npm install [^`]+)`/.exec(readFileSync(page, 'utf8'))
  const [, build = '', install = ''] = commands ?? assert.fail(`${page} does not install the package`)
  return { build, install: install.replace('/path/to/clone', `'${clone}'`) }
}

/** Types the commands of the second terminal while `dev` kills leaders in the first, and compares their output. */
export async function followFirstExample(run: (command: string) => Promise<string>): Promise<void> {
  // curl reports each attempt that it repeats.
  const type = async (command: string) => (await run(command)).replace(/^curl: \(\d+\) .*\n/gm, '')
  // A kill during the proposal makes curl repeat it.
  assertAsShown((await type(propose.code)).replace(',"duplicate":true', ''), String(propose.output))
  assertAsShown(await type(read.code), String(read.output))
  const answer = await type(lookUp.code)
  const { id, self } = JSON.parse(answer) as { readonly id: string; readonly self: boolean }
  const asIfFirstLed = answer.replace(`"${id}"`, '"n1"').replace(`"self":${self}`, '"self":false')
  assertAsShown(asIfFirstLed, String(lookUp.output))
  await until('another leader', async () => !(await type(lookUp.code)).includes(`"${id}"`))
  assertAsShown(await type(read.code), String(read.output))
}
