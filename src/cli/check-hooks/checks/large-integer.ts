// An integer of 64 bits, such as an id. A parser that reads it as a float makes several ids equal, and JavaScript
// throws when it adds a bigint to a number.

import type { Check } from '../check.ts'
import { Failure } from '../finding.ts'
import type { Subject } from '../subject.ts'
import { maxVariedSamples, takeForeign } from './taking.ts'

/** It is well above the nearest float, so that an exact sum with a small total does not look rounded. */
const digits = '1234567890123456891'
/** The nearest float, as JavaScript, Go, Python, PHP and Ruby print it. */
const rounded = /1234567890123456(800|768)|1\.2345678901234568e\+?18/i
/** A string, or a number that may hold the placeholder. Parsing the sample instead would round its large numbers. */
const jsonValue = /"(?:[^"\\]|\\.)*"|(?:[-+.\d]|\{n\})(?:[-+.\deE]|\{n\})*/g

const remedy = 'Keep its digits, as a bigint in JavaScript, or accept the command without a change'

export const largeInteger: Check = {
  name: 'large-integer',
  claim: 'the application accepts an integer of 64 bits, and shows no rounded copy of it',
  async run({ subject }) {
    const { log } = subject
    const templates = log.templates.slice(0, maxVariedSamples).flatMap(withLargeInteger)
    if (templates.length === 0) return 'no command has an integer: if yours can, give one with --command'
    let remark: string | undefined
    for (const template of templates) {
      const fields = log.numbered(template)
      remark = (await takeForeign(subject, [{ ...fields, what: 'an integer of 64 bits', remedy }])) ?? remark
      const shown = rounded.exec(subject.results.get(log.lastIndex) ?? '') ?? rounded.exec(await stateText(subject))
      if (shown !== null)
        throw new Failure(
          `The application has rounded ${digits} to ${shown[0]} in ${fields.payload}, so two ids can become one. ${remedy}. If that field is a float, give it a fraction in --command`,
        )
      await expectRestored(subject)
    }
    return remark
  },
}

/** Changes one field at a time, because an application may ignore a command with several wrong fields. */
function withLargeInteger(sample: string): string[] {
  return [...sample.matchAll(jsonValue)]
    .filter(([text]) => /^-?(\d|\{n\})+$/.test(text))
    .map(({ 0: text, index }) => `${sample.slice(0, index)}${digits}${sample.slice(index + text.length)}`)
}

async function expectRestored(subject: Subject): Promise<void> {
  if (!subject.restoresWell) return
  await subject.restore(await subject.snapshot())
  const shown = rounded.exec(await stateText(subject))
  if (shown === null) return
  throw new Failure(
    `A restore has rounded ${digits} to ${shown[0]}, so a restored instance differs from the others: read the snapshot with a parser that keeps the digits of an integer`,
  )
}

async function stateText({ hooks }: Subject): Promise<string> {
  return (await hooks.snapshot())?.body.toString('latin1') ?? ''
}
