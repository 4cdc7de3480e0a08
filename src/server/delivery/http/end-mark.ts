// Proves that a snapshot has arrived whole. When an application dies amid its answer, a proxy such as nginx may still
// end that answer in the regular way. So the node sends a random text, which the application appends to its state.

/** The state without the mark. Throws at its end when the mark is missing. */
export function withoutEndMark(
  body: AsyncIterable<Uint8Array>,
  mark: string,
  encoding?: string,
): AsyncIterableIterator<Uint8Array> {
  const chunks = body[Symbol.asyncIterator]()
  const wanted = Buffer.from(mark)
  let tail = Buffer.alloc(0)
  let sizeBytes = 0
  // This is not a generator, because `return` must close the body even when nothing was read.
  return {
    async next() {
      for (let step = await chunks.next(); step.done !== true; step = await chunks.next()) {
        sizeBytes += step.value.length
        const bytes = Buffer.concat([tail, step.value])
        tail = bytes.subarray(-wanted.length)
        if (bytes.length > tail.length) return { done: false, value: bytes.subarray(0, -tail.length) }
      }
      if (tail.equals(wanted)) return { done: true, value: undefined }
      if (encoding !== undefined) throw new Error(hiddenEnd(encoding))
      throw new Error(
        `the state of the application ends after ${sizeBytes} bytes without the text of raft-end, so it may be cut short. ` +
          'Look for an error in the log of the application, and send nothing after that text',
      )
    },
    async return() {
      await chunks.return?.()
      return { done: true, value: undefined }
    },
    [Symbol.asyncIterator]() {
      return this
    },
  }
}

export function hiddenEnd(encoding: string): string {
  return `the state of the application has Content-Encoding ${encoding}, which hides the text of raft-end. Turn off compression for the hooks`
}
