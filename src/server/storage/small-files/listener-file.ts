// How far the log was delivered to the listener. delivery/listener/place.ts describes the numbers.

import type { Disk, ReadOnlyDisk } from '../disk/disk.ts'
import { NumbersFile, readNumbers } from './numbers-file.ts'

export const listenerName = 'delivery-listener'

const names = [
  'index',
  'position',
  'missed',
  'missedAtMs',
  'renumberedAfter',
  'renumberedThrough',
  'taken',
  'foreign',
  'doubted',
] as const
const format = { file: listenerName, title: 'the position of the listener', names }

export function openListenerFile(disk: Disk, directory: string): Promise<NumbersFile<(typeof names)[number]>> {
  return NumbersFile.open(disk, directory, format)
}

/** The last command that the listener is known to have, or 0. */
export async function readListenerPosition(disk: ReadOnlyDisk, directory: string): Promise<number> {
  return (await readNumbers(disk, directory, format))?.position ?? 0
}
