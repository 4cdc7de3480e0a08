// The file that saves how far the log was delivered to the listener (APP_WEBHOOK_URL). delivery/listener/place.ts
// describes its numbers.

import type { Disk, ReadOnlyDisk } from '../disk/disk.ts'
import { type Numbers, NumbersFile, readNumbers } from './numbers-file.ts'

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
  'takesProbes',
] as const
const format = { file: listenerName, title: 'the position of the listener', names }

export function openListenerFile(disk: Disk, directory: string): Promise<NumbersFile<(typeof names)[number]>> {
  return NumbersFile.open(disk, directory, format)
}

export type ListenerPlace = Numbers<(typeof names)[number]>

/** Reads how far the log was delivered to the listener, without writing. Null before the first delivery. */
export async function readListenerPlace(disk: ReadOnlyDisk, directory: string): Promise<ListenerPlace | null> {
  const place = await readNumbers(disk, directory, format)
  return place?.index ? place : null
}
