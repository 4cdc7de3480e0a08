// Facts about the application at APP_URL that must survive a restart of the node, such as the highest position that it
// has had, and whether it was told that this node leads.

import type { Disk, ReadOnlyDisk } from '../disk/disk.ts'
import { NumbersFile, readNumbers } from './numbers-file.ts'

export const cursorName = 'delivery'

/**
 * Names of the numbers in the cursor file. `detached` is 1 once the node has started without APP_URL. Only releases
 * before 0.13 wrote `position`, for hooks that reported none.
 */
const names = [
  'position',
  'acquiredTerm',
  'first',
  'last',
  'stopsAt',
  'detached',
  'positionHook',
  'trustedFrom',
  'highestPosition',
] as const
const format = { file: cursorName, title: 'the delivery cursor', names }
const noSuspicion = { first: 0, last: 0, stopsAt: 0 }

/** The file that saves how far commands were delivered to the application, and other state of that delivery. */
export class Cursor {
  readonly #file: NumbersFile<(typeof names)[number]>

  private constructor(file: NumbersFile<(typeof names)[number]>) {
    this.#file = file
  }

  static async open(disk: Disk, directory: string): Promise<Cursor> {
    const file = await NumbersFile.open(disk, directory, format)
    if (file.load().detached === 1) await file.save({ detached: 0 })
    return new Cursor(file)
  }

  /**
   * Loads and saves the term in which the application was told that this node leads. 0 if the application was never
   * told so, or has since been told that leadership was lost.
   */
  readonly leadership = {
    load: (): number => this.#file.load().acquiredTerm,
    save: (acquiredTerm: number): Promise<void> => this.#file.save({ acquiredTerm }),
  }

  /** Loads and saves whether the application has ever reported a position. */
  readonly positionHook = {
    load: (): boolean => this.#file.load().positionHook === 1,
    save: (hasHook: boolean): Promise<void> => this.#file.save({ positionHook: Number(hasHook) }),
  }

  /** The command index from which the application is known to follow this cluster's history. 0 when that is unknown. */
  readonly trust = {
    load: (): number => this.#file.load().trustedFrom,
    save: (trustedFrom: number): Promise<void> => this.#file.save({ trustedFrom }),
  }

  /** The highest command that the application has ever had, even if the application has lost that command since. */
  readonly highest = {
    load: (): number => Math.max(this.#file.load().highestPosition, this.#file.load().position),
    save: (highestPosition: number): Promise<void> => this.#file.save({ highestPosition }),
  }

  /** The range of commands that is suspected of making the application fail. See delivery/batches/suspects.ts. */
  readonly suspicion = {
    load: (): typeof noSuspicion | null => {
      const { first, last, stopsAt } = this.#file.load()
      return first === 0 ? null : { first, last, stopsAt }
    },
    save: (suspicion: typeof noSuspicion | null): Promise<void> => this.#file.save(suspicion ?? noSuspicion),
  }

  close(): Promise<void> {
    return this.#file.close()
  }
}

/** Reads `trustedFrom` without writing to the file. Throws the same errors as `Cursor.open`. */
export async function readCursor(disk: ReadOnlyDisk, directory: string) {
  const { trustedFrom = 0 } = (await readNumbers(disk, directory, format)) ?? {}
  return { trustedFrom }
}

/** Whether APP_URL was set at the last run. */
export async function hadApplication(disk: ReadOnlyDisk, directory: string): Promise<boolean> {
  return (await readNumbers(disk, directory, format))?.detached === 0
}

/** Records that the node runs without APP_URL. Keeps the other numbers, in case APP_URL is missing by mistake. */
export async function detachApplication(disk: Disk, directory: string): Promise<void> {
  if (!(await hadApplication(disk, directory))) return
  const file = await NumbersFile.open(disk, directory, format)
  await file.save({ detached: 1 }).finally(() => file.close())
}
