// What the log says about the application: its version at each index, and the records of its instances.

import type { AppInstance, ApplicationCommand } from '../../../src/server/store/application.ts'

const done = { ok: true }
const outdated = { ok: false, code: 'outdated' }

export class ModelApplication {
  instances: readonly AppInstance[] = []
  version = 1
  /** The last entry about the application, also if it has changed nothing. */
  lastIndex = 0
  readonly #raises: [index: number, version: number][] = []
  #revision = 0
  #digestIndex = 0

  /** The row of a snapshot. It is missing until an entry has changed something. */
  get lines(): readonly string[] {
    const [raises, revision, digestIndex] = [this.#raises, this.#revision, this.#digestIndex]
    if (raises.length + revision + digestIndex === 0) return []
    return [`v ${JSON.stringify({ raises, revision, digestIndex, instances: this.instances })}`]
  }

  versionAt(index: number): number {
    return Math.max(1, ...this.#raises.map(([at, version]) => (at < index ? version : 1)))
  }

  of(id: string): AppInstance {
    const blank = { member: id, clearedIndex: 0, changedIndex: 0, finding: null, repair: null }
    return this.instances.find(({ member }) => member === id) ?? blank
  }

  execute(command: ApplicationCommand, index: number, clusterTimeMs: number): Record<string, unknown> {
    this.lastIndex = index
    switch (command.op) {
      case 'application-version':
        if (command.version <= this.version) return outdated
        this.version = command.version
        this.#raises.push([index, command.version])
        return done
      case 'instances':
        if (command.revision !== this.#revision) return outdated
        this.#replace(command.instances)
        return done
      case 'repair': {
        const isSourceRepaired = command.from !== command.member && this.of(command.from).repair?.state === 'running'
        const isSourceOfOther = this.instances.some(
          ({ member, repair }) =>
            member !== command.member && repair?.state === 'running' && repair.from === command.member,
        )
        if (isSourceRepaired || isSourceOfOther) return outdated
        const repair = { index, clusterTimeMs, from: command.from, state: 'running', detail: null } as const
        const others = this.instances.filter(({ member }) => member !== command.member)
        this.#replace([...others, { ...this.of(command.member), repair }])
        return done
      }
      case 'copy-instance':
        this.#replace([...this.instances.filter(({ member }) => member !== command.member), this.#copy(command, index)])
        return done
      case 'compare-instances':
        this.#digestIndex = index
        return done
      default:
        return command satisfies never
    }
  }

  /** The reason of a failed repair may quote the application. */
  erase(): void {
    const erased = this.instances.map((one) =>
      one.repair?.state === 'failed' ? { ...one, repair: { ...one.repair, detail: 'The reason was erased' } } : one,
    )
    if (erased.some((one, at) => one !== this.instances[at])) this.#replace(erased)
  }

  #copy(
    { member, from, snapshotIndex }: Extract<ApplicationCommand, { op: 'copy-instance' }>,
    index: number,
  ): AppInstance {
    const before = this.of(member)
    const [own, source] = [before.finding, this.of(from).finding]
    const inherited = source && { ...source, copiedFrom: from }
    const both = own?.copiedFrom === from ? [own, inherited] : [inherited, own]
    const finding = both.find((each) => each?.isSetAside) ?? both.find((each) => each?.isOutvoted) ?? both[0] ?? own
    const copy = { index, from, snapshotIndex, isSettled: false }
    return { ...before, ...(finding && { finding, changedIndex: index }), copy }
  }

  #replace(instances: readonly AppInstance[]): void {
    this.instances = instances
    this.#revision++
  }
}
