// Keeps a table by queue from growing while the names of queues change.

const lookEvery = 100

/** Call it before adding a queue. `forget` gets each entry, and returns whether to delete it. */
export function forgetUnused<Value>(table: Map<string, Value>, forget: (value: Value) => boolean): void {
  if (table.size % lookEvery !== 0) return
  for (const [name, value] of table) if (forget(value)) table.delete(name)
}
