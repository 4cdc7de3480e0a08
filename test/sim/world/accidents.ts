// The names that other programs have deleted or replaced under the running process of a node. Only that process sees
// them so. The disk keeps each file under its name until a copy takes its place, so the checks of durability count a
// file that will come back. When the process ends before that, the accident is undone, because nothing is promised.

export interface Accident {
  /** A replaced name leads to an empty file. */
  readonly kind: 'deleted' | 'replaced'
}

export class Accidents {
  readonly #current = new Map<string, Accident>()
  /** Names that were taken, and that the node has not yet reported as put back. */
  readonly #unreported = new Map<string, number>()

  get paths(): readonly string[] {
    return [...this.#current.keys()]
  }

  at(path: string): Accident | undefined {
    return this.#current.get(path)
  }

  strike(path: string, accident: Accident): void {
    this.#current.set(path, accident)
    this.#unreported.set(path, (this.#unreported.get(path) ?? 0) + 1)
  }

  /** The process has removed this name, or has given it to another file. */
  end(path: string): void {
    this.#current.delete(path)
  }

  /** Whether an accident explains that the node has put this file back. Each accident explains one copy. */
  explain(path: string): boolean {
    const count = this.#unreported.get(path) ?? 0
    this.#unreported.set(path, count - 1)
    return count > 0
  }

  undo(): void {
    this.#current.clear()
    this.#unreported.clear()
  }
}
