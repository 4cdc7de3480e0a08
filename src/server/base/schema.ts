// Validates values by a schema. This is not in json.ts, because the package of the schemas has hundreds of files, and
// most users of JSON need none of them.

import type { TProperties, TSchema } from 'typebox'
import { Compile, type Validator } from 'typebox/compile'

const validators = new WeakMap<TSchema, Validator>()

/** Each schema is compiled at its first use, because compiling all of them delays the start. */
export function validatorOf<Schema extends TSchema>(schema: Schema): Validator<TProperties, Schema> {
  let validator = validators.get(schema)
  if (validator === undefined) {
    validator = Compile(schema)
    validators.set(schema, validator)
  }
  return validator as Validator<TProperties, Schema>
}
