// How many commands the application can take at once. It must answer within limits for time and size. Only its answers
// show how long its work takes and how long its results are.

/** Part of a limit that a batch may use, as far as the last answers show. */
const wantedLoad = 0.5

export class BatchSize {
  /** Part of a limit that one command uses. */
  #loadPerCommand = 0

  get maxCommands(): number {
    return Math.max(1, Math.floor(wantedLoad / this.#loadPerCommand))
  }

  /** `load`: part of a limit that a batch with this many commands has used. 1: it has failed because of the limit. */
  answered(commands: number, load: number): void {
    // A high load is forgotten slowly. Otherwise a few commands with long results would make every second batch fail.
    this.#loadPerCommand = Math.max(load / commands, this.#loadPerCommand / 2)
  }
}
