// Reads what a deb says about itself. The operator's computer may have no dpkg.

import { createHash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { gunzipSync } from 'node:zlib'

export interface DebFacts {
  readonly release: string
  readonly architecture: string
  /** A digest of all files. Two builds of one release differ in it, for example after a patch of Node.js. */
  readonly build: string
  /** The newest cluster version that it supports, or 0 if it does not say. */
  readonly clusterVersion: number
}

export interface Deb extends DebFacts {
  readonly path: string
}

/** `control` and `checksums` are the deb's files `control` and `md5sums`. */
export function debFacts(control: string, checksums: string): DebFacts {
  const field = (name: string) => new RegExp(`^${name}: (.*)$`, 'm').exec(control)?.[1] ?? ''
  return {
    release: field('Version'),
    architecture: field('Architecture'),
    build: createHash('sha256').update(checksums.trim()).digest('hex'),
    clusterVersion: Number(field('Cluster-Version')),
  }
}

/** A deb is an `ar` archive, whose second member is a `tar` archive with the control files. */
export async function readDeb(path: string): Promise<Deb> {
  const bytes = await readFile(path)
  const text = (from: Buffer, at: number, length: number) => from.toString('utf8', at, at + length).replace(/\0.*/s, '')
  const [, header = '', gzip, size] =
    /^(!<arch>\n.{64}control\.tar(\.gz)?[ /].*?(\d+) *`\n)/s.exec(text(bytes, 0, 132)) ?? []
  const packed = bytes.subarray(header.length, header.length + Number(size))
  const archive = gzip ? gunzipSync(packed) : packed
  const files = new Map<string, string>()
  for (let at = 0; archive[at];) {
    const length = Math.abs(Number.parseInt(text(archive, at + 124, 12), 8))
    files.set(text(archive, at, 100), text(archive, at + 512, length))
    at += 512 * (1 + Math.ceil(length / 512))
  }
  const [control = '', checksums] = [files.get('./control'), files.get('./md5sums')]
  if (!/^Package: raft-sidecar$/m.test(control) || checksums === undefined)
    throw new Error('it is not a deb that `npm run package` has built')
  return { ...debFacts(control, checksums), path }
}
