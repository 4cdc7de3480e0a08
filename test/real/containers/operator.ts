// Pastes the commands of docs/operate/containers.md into a shell, in a fresh copy of the project.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { project } from '../../../scripts/build/compile.ts'
import { blocksOf, sectionsOf } from '../systemd/manual.ts'
import type { Box } from './engines/box.ts'

const page = readFileSync(join(project, 'docs/operate/containers.md'), 'utf8')
const sections = sectionsOf(`#${page}`)

export class ContainerOperator {
  readonly box: Box
  readonly #unused = new Set(Array.from(page.matchAll(/^```sh\n(.*?)\n```$/gms), ([, block]) => block))

  constructor(box: Box) {
    this.box = box
  }

  /** The blocks of commands that the test has not taken from the page. */
  get unused(): readonly unknown[] {
    return [...this.#unused]
  }

  /** Copies the project as a clone would have it, with the changes that are not committed. */
  async clone(): Promise<void> {
    await this.box.sh(`mkdir clone
      git -c safe.directory='*' -C '${project}' ls-files -z --cached --others --exclude-standard |
        tar -cf - -C '${project}' --ignore-failed-read --null --files-from - | tar -xf - -C clone
      cd clone; ${this.block('Running in containers')}`)
  }

  block(heading: string, at = 0, language = 'sh'): string {
    const block = blocksOf(sections, heading, language)[at] ?? assert.fail(`"${heading}" has no block ${at}`)
    this.#unused.delete(block)
    return block
  }

  follow(heading: string, at = 0): Promise<string> {
    return this.sh(this.block(heading, at))
  }

  sh(script: string): Promise<string> {
    return this.box.sh(script, join(this.box.directory, 'clone/scripts/containers'))
  }
}

export async function stage(title: string, work: () => Promise<unknown>): Promise<void> {
  const startMs = performance.now()
  console.log(`… ${title}`)
  await work()
  console.log(`✔ ${title} (${Math.round((performance.now() - startMs) / 1000)} s)`)
}

/** Repeats a check until it passes. It pauses for longer than `until`, because each try starts processes. */
export async function untilPasses<T>(check: () => Promise<T>): Promise<T> {
  for (const endMs = performance.now() + 5 * 60_000; ; await delay(2000)) {
    try {
      return await check()
    } catch (error) {
      if (performance.now() > endMs) throw error
    }
  }
}
