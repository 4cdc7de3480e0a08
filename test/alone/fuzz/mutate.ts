// Damages bytes as accidents and attackers do: flipped bits, values at the limits, parts that are missing, doubled or
// moved.

import type { Random } from '../../tools/random.ts'

const limits: readonly (readonly number[])[] = [
  [0],
  [0xff],
  [0x7f],
  [0, 0, 0, 0],
  [0xff, 0xff, 0xff, 0xff],
  [0xff, 0xff, 0xff, 0x7f],
  [1, 0, 0, 0],
  [0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
  [...Buffer.from('-1')],
  [...Buffer.from('99999999999999999999')],
  [...Buffer.from('null')],
  [...Buffer.from('\r\n')],
  [...Buffer.from('['.repeat(2000))],
]

export function mutated(random: Random, original: Buffer): Buffer {
  let bytes: Buffer = Buffer.from(original)
  for (let count = 1 + random.integer(3); count > 0; count--) bytes = mutatedOnce(random, bytes)
  return bytes
}

function mutatedOnce(random: Random, bytes: Buffer): Buffer {
  const at = random.integer(bytes.length + 1)
  const end = Math.min(at + 1 + random.integer(random.pick([4, 40, 4000])), bytes.length)
  switch (random.integer(7)) {
    case 0:
    case 1: {
      if (at < bytes.length) bytes[at] = (bytes[at] as number) ^ (1 << random.integer(8))
      return bytes
    }
    case 2:
      bytes.set(random.pick(limits).slice(0, bytes.length - at), at)
      return bytes
    case 3:
      return Buffer.concat([bytes.subarray(0, at), Buffer.from(random.pick(limits)), bytes.subarray(at)])
    case 4:
      return Buffer.concat([bytes.subarray(0, at), bytes.subarray(end)])
    case 5:
      return Buffer.concat([bytes.subarray(0, end), bytes.subarray(at)])
    default:
      return bytes.subarray(0, at)
  }
}
