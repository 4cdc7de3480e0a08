// Turns a list of field names into a function. The function is compiled, like `object` in shape.ts, because it runs for
// each job. A loop over the names would be slower, and would build objects that take more memory.

function access(name: string): string {
  return `value[${JSON.stringify(name)}]`
}

/** For `['a', 'b']`, this is `(value) => value.a !== undefined || value.b !== undefined`. */
export function compileHasAny(names: readonly string[]): (value: object) => boolean {
  const tests = names.map((name) => ` || ${access(name)} !== undefined`)
  return new Function(`return (value) => false${tests.join('')}`)()
}

/** For `['a', 'b']`, this is `(value) => ({ a: value.a, b: value.b })`. */
export function compileCopy<Value extends object>(names: readonly string[]): (value: Value) => Value {
  const fields = names.map((name) => `${JSON.stringify(name)}: ${access(name)}`)
  return new Function(`return (value) => ({ ${fields.join(', ')} })`)()
}
