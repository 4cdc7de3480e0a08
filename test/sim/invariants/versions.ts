// The versions of the application's rules. Each command runs under the version of its index, on every instance and on
// every replay. The version rises only when the application of every member has reported it.

import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { ModelApplication } from '../model/application.ts'
import type { Truth } from './truth.ts'

export class Versions {
  readonly #truth: Truth
  readonly #model: ModelApplication
  /** The highest version that each application has reported to its node. */
  readonly #reported = new Map<NodeId, number>()
  #version = 1

  constructor(truth: Truth, model: ModelApplication) {
    this.#truth = truth
    this.#model = model
  }

  reported(id: NodeId, version: number): void {
    this.#reported.set(id, Math.max(this.#reported.get(id) ?? 1, version))
  }

  /** The model has applied another entry. */
  committed(): void {
    const { version } = this.#model
    if (version === this.#version) return
    this.#version = version
    const { world, configurations, committedTerms } = this.#truth
    world.reached('application version raised')
    const { members } = configurations.of(committedTerms)
    const older = members.find(({ id }) => (this.#reported.get(id) ?? 1) < version)
    if (older === undefined) return
    const message = `version ${version} is in force, and the application of ${older.id} has never reported it`
    world.violated('the version waits for every application', message)
  }

  /** An application gets this command with this version. */
  delivered(id: NodeId, index: number, version: number): void {
    const wanted = this.#model.versionAt(index)
    if (version !== wanted) this.#violated(`${id} runs command ${index} under version ${version}, not ${wanted}`)
  }

  /** A snapshot may end after its last command, so its version may be a later one. */
  restoring(id: NodeId, position: number, version: number): void {
    if (version < this.#model.versionAt(position) || version > this.#model.version)
      this.#violated(`${id} gets the state at ${position} as one of version ${version}`)
  }

  #violated(message: string): void {
    this.#truth.world.violated('a command runs under one version', message)
  }
}
