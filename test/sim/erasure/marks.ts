// Every value of a customer is a mark: a text that occurs in one proposal only, and is easy to find in any file.

import type { Member } from '../member.ts'

const beginning = '<customer '

export function markOf(name: string): string {
  return `${beginning}${name}>`
}

export function marksIn(content: Uint8Array): string[] {
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength)
  const marks: string[] = []
  for (let at = bytes.indexOf(beginning); at >= 0; at = bytes.indexOf(beginning, at + 1))
    marks.push(bytes.toString('latin1', at, bytes.indexOf('>', at) + 1))
  return marks
}

/** The content of each file, both as a process reads it and as a power loss may leave it. */
export function contentsOf({ disk }: Member): { readonly path: string; readonly bytes: Buffer }[] {
  const inodes = new Map([...disk.durableFiles, ...disk.files].map(([path, inode]) => [inode, path]))
  return [...inodes].flatMap(([{ cache, durable }, path]) => [cache, durable].map(({ bytes }) => ({ path, bytes })))
}

export function filesWith(member: Member, text: string): string[] {
  return contentsOf(member).flatMap(({ path, bytes }) => (bytes.includes(text) ? path : []))
}
