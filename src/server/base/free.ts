// Frees the memory of a large buffer without waiting for a collection. Large commands create few objects, so minor
// collections are rare, and their dead buffers cause major ones instead.

/** Smaller buffers cost more to free than to collect. */
export const minFreedBytes = 8 * 1024

/**
 * Every view of the memory is empty afterwards, and a write in progress would send freed memory. So each caller must
 * say why nothing can point into it. A buffer that is only a part of its memory, as a pooled one is, stays as it is.
 */
export function free({ buffer, length }: Uint8Array): void {
  if (length >= minFreedBytes && length === buffer.byteLength && buffer instanceof ArrayBuffer) buffer.transfer(0)
}
