// Reads `#private` fields through the debugger, so that production code needs no getter for a test.

import assert from 'node:assert/strict'
import { type Runtime, Session } from 'node:inspector'

/** Values pass between this code and the debugger through this object. */
const tray: { object: object | null; values: object[] } = { object: null, values: [] }
Object.assign(globalThis, { tray })
const session = new Session()
session.connect()

/** The private fields that hold objects. */
export function privateFieldsOf(object: object): (readonly [name: string, value: object])[] {
  tray.object = object
  const objectGroup = 'fields'
  const { objectId } = ask<Runtime.EvaluateReturnType>('evaluate', { expression: 'tray.object', objectGroup }).result
  const { privateProperties = [] } = ask<{ privateProperties?: Runtime.PropertyDescriptor[] }>('getProperties', {
    objectId,
    ownProperties: true,
  })
  const fields = privateProperties.filter(({ value }) => value?.type === 'object' && value.objectId !== undefined)
  ask('callFunctionOn', {
    objectId,
    functionDeclaration: '(...values) => { tray.values = values }',
    arguments: fields.map(({ value }) => ({ objectId: value?.objectId })),
  })
  ask('releaseObjectGroup', { objectGroup })
  return fields.map(({ name }, at) => [name, tray.values[at] as object])
}

/** The debugger of the own thread answers before `post` returns. */
function ask<Answer>(method: string, parameters: object): Answer {
  let answer: unknown
  session.post(`Runtime.${method}`, parameters, (error, result) => {
    answer = error ?? result
  })
  assert(answer !== undefined && !(answer instanceof Error), `The debugger fails at ${method}: ${answer}`)
  return answer as Answer
}
