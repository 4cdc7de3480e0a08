// A part of the sidecar that takes input from outside, and how it gets generated input. Each target is a module in this
// folder.

export interface FuzzOptions {
  /** How many inputs to generate. */
  readonly inputs: number
  /** The same seed generates the same inputs. */
  readonly seed: number
  /** Reports that this many inputs are done. A target that reports nothing for a minute counts as hanging. */
  readonly progress: (done: number) => void
}

export interface FuzzTarget {
  /** Selects the target on the command line. */
  readonly name: string
  /** Rejects when an input did harm. The error says which input. */
  run(options: FuzzOptions): Promise<void>
}
