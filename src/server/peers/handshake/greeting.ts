// The first frame of a connection, from either end.

import { decodeAnswer, decodeIntroduction, type Introduction, type NodeAnswer } from '../introductions/introduction.ts'
import { ProtocolError } from '../wire/frames.ts'
import { controlTypes, type Fields } from '../wire/header.ts'
import { decodeHello, decodeRefusal, type Hello, maxNameLength, type PeerRefusal } from './handshake.ts'
import { commonVersion, decodeVersions, type VersionRange } from './protocol-version.ts'

export type Greeting =
  /** `version` is the protocol version that both nodes speak from now on. */
  | { readonly type: 'hello'; readonly hello: Hello; readonly version: number }
  | { readonly type: 'introduction'; readonly introduction: Introduction }
  | { readonly type: 'answer'; readonly answer: NodeAnswer }
  /** `name` is what the sender calls itself. */
  | { readonly type: 'otherVersion'; readonly versions: VersionRange; readonly name: string }
  | { readonly type: 'refused'; readonly refusal: PeerRefusal }

/** Throws a ProtocolError when the frame is not a greeting. */
export function decodeGreeting(fields: Fields, body: Uint8Array): Greeting {
  if (body.length > 0) throw new ProtocolError('a greeting has an unexpected body')
  const { hello, introduction, answer, refused } = controlTypes
  if (fields.type === refused) return { type: 'refused', refusal: decodeRefusal(fields) }
  if (fields.type !== hello && fields.type !== introduction && fields.type !== answer)
    throw new ProtocolError('the first frame is not a greeting')
  const versions = decodeVersions(fields)
  const version = commonVersion(versions)
  if (version === null) return { type: 'otherVersion', versions, name: decodeName(fields) }
  if (fields.type === hello) return { type: 'hello', hello: decodeHello(fields), version }
  if (fields.type === answer) return { type: 'answer', answer: decodeAnswer(fields) }
  return { type: 'introduction', introduction: decodeIntroduction(fields) }
}

/** In every version, one text comes before the sender's name: its cluster, or the type of its answer. */
function decodeName(fields: Fields): string {
  fields.text('cluster', maxNameLength)
  return fields.text('name', maxNameLength)
}
