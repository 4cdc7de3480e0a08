// The part of a node that a test needs around the tested part.

type Some<T> = T extends (...values: never[]) => unknown
  ? T
  : T extends object
    ? { readonly [K in keyof T]?: Some<T[K]> }
    : T

/** What the tested part uses of the core or of a neighbour. A test fails when the tested part uses anything else. */
export function some<Whole>(used: Some<NoInfer<Whole>>): Whole {
  return used as Whole
}
