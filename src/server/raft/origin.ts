// The origin of an entry has 16 bits from the name of its node, and 32 random bits. The name is only a hint for
// `log dump`: two names can give the same bits, and before release 0.8 all bits were random.

const randomPart = 2 ** 32

/** Never 0. `random` is a fraction from 0 to less than 1. */
export function originOf(name: string, random: number): number {
  return hashOf(name) * randomPart + 1 + Math.floor(random * (randomPart - 1))
}

export function isOriginOf(name: string, origin: number): boolean {
  return origin !== 0 && Math.floor(origin / randomPart) === hashOf(name)
}

/** Logs hold these hashes, so the function must not change. */
function hashOf(name: string): number {
  let hash = 0
  for (let at = 0; at < name.length; at++) hash = (hash * 31 + name.charCodeAt(at)) & 0xffff
  return hash
}
