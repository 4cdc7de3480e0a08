// Sizes as people write them: 65536, 64KiB, 16MiB, 1GiB.

import { plural } from './words.ts'

const units: Readonly<Record<string, number>> = { '': 1, B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3 }

/** Null when the text is not a size. */
export function parseSizeBytes(text: string): number | null {
  const [, digits, unit] = /^([0-9]{1,12})([A-Za-z]*)$/.exec(text) ?? []
  const factor = unit === undefined ? undefined : units[unit]
  return digits === undefined || factor === undefined ? null : Number(digits) * factor
}

/** The exact size, which `parseSizeBytes` can read. */
export function formatSize(sizeBytes: number): string {
  for (const unit of ['GiB', 'MiB', 'KiB']) {
    const factor = units[unit] ?? 1
    if (sizeBytes >= factor && sizeBytes % factor === 0) return `${sizeBytes / factor}${unit}`
  }
  return String(sizeBytes)
}

/** Such as `1.5 MiB`, for screens and messages. */
export function roundedSize(sizeBytes: number): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(sizeBytes, 1)) / 10), 4)
  if (power === 0) return plural(Math.round(sizeBytes), 'byte')
  const count = sizeBytes / 1024 ** power
  return `${count < 10 ? count.toFixed(1) : Math.round(count)} ${'KMGT'[power - 1]}iB`
}
