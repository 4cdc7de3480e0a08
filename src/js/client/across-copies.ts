// An application may load this package twice: as an ES module and as CommonJS, in two versions, or after a hot reload.
// Each copy has its own classes, so `instanceof` would not recognise the errors of the other.

/** Makes `instanceof` true for instances of the class of this name in any copy. The name must never change. */
export function shareAcrossCopies(shared: { readonly prototype: object }, name: string): void {
  const mark = Symbol.for(`raft-sidecar: ${name}`)
  Object.defineProperty(shared.prototype, mark, { value: true })
  Object.defineProperty(shared, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // A subclass of the application inherits this function, and must not match all errors of its base.
      if (this !== shared) return Function.prototype[Symbol.hasInstance].call(this, value)
      return typeof value === 'object' && value !== null && mark in value
    },
  })
}
