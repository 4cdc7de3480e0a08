// Sends introductions to other nodes, and answers theirs (introduction.ts).

import { olderRelease } from '../../../common/cluster-version.ts'
import { messageOf } from '../../base/errors.ts'
import { type Address, formatAddress } from '../../config/address.ts'
import type { Greeting } from '../handshake/greeting.ts'
import {
  type Hello,
  judgeCluster,
  type PeerRefusal,
  refuseName,
  refuseVersion,
  tooNew,
} from '../handshake/handshake.ts'
import { isNamed, type Opener } from '../handshake/security.ts'
import { Link } from '../links/link.ts'
import { ownAddress, type PeerSettings } from '../settings.ts'
import { frameBytes, ProtocolError } from '../wire/frames.ts'
import { encodeAnswer, encodeIntroduction, type Introduction, type NodeAnswer } from './introduction.ts'

/** The kernel repeats a lost SYN only after a second. A new attempt starts sooner. */
const connectTimeoutMs = 500
/** A node that asks to join is answered after the change is committed, or refused. */
export const answerTimeoutMs = 15_000

/** Takes the greeting of a caller. Returns that of a member, and answers or refuses every other one. */
export function receiveGreeting(
  settings: PeerSettings,
  link: Link,
  greeting: Greeting,
  refuse: (caller: string, refusal: PeerRefusal) => void,
): Hello | null {
  switch (greeting.type) {
    case 'hello':
      return greeting.hello
    case 'otherVersion':
      refuse(greeting.name, refuseVersion(greeting.name, greeting.versions))
      return null
    case 'introduction': {
      const { introduction } = greeting
      const { name } = introduction
      const refusal = isNamed(link.socket, name) ? judgeCluster(settings.identity, introduction) : refuseName(name)
      if (refusal === null) void answerIntroduction(settings, link, introduction)
      else refuse(name, refusal)
      return null
    }
    default:
      throw new ProtocolError('an answer came before any question')
  }
}

/** Sends the answer over the link, and closes it. */
async function answerIntroduction(settings: PeerSettings, link: Link, introduction: Introduction): Promise<void> {
  link.expectWithin(answerTimeoutMs, 'this node could not answer')
  try {
    link.answer(encodeAnswer(await settings.answer(introduction)))
  } catch (error) {
    link.end({ cause: 'error', code: null, sentence: messageOf(error) })
  }
}

/**
 * Asks the node at this address what it is. Rejects with an Error that says why there is no answer. `ownPort` is where
 * this node listens.
 */
export async function introduce(
  settings: PeerSettings,
  address: Address,
  introduction: Omit<Introduction, 'peerAddress'>,
  ownPort: number,
): Promise<NodeAnswer> {
  const opener = settings.security.opener(null)
  for (;;) {
    try {
      return await askOnce(settings, opener, address, introduction, ownPort)
    } catch (error) {
      if (!opener.hasAnotherWay && !(error instanceof HastyError)) throw error
    }
  }
}

/** An address of the host has run out of time, and no other one has accepted the connection. */
class HastyError extends Error {}

function askOnce(
  settings: PeerSettings,
  opener: Opener,
  address: Address,
  introduction: Omit<Introduction, 'peerAddress'>,
  ownPort: number,
): Promise<NodeAnswer> {
  const { lookup } = settings
  const { isPatient } = opener
  return new Promise((resolve, reject) => {
    const say = () => {
      const peerAddress = ownAddress(settings, socket, ownPort)
      socket.write(frameBytes(encodeIntroduction({ ...introduction, peerAddress })))
    }
    const socket = opener.open({ ...address, noDelay: true, lookup }, say)
    const link: Link = new Link(socket, settings, answerTimeoutMs, {
      greeted: (greeting) => {
        const refusal = judgeAnswer(link, greeting)
        if (refusal !== null) {
          link.refuse(refusal)
          return
        }
        if (greeting.type === 'answer') resolve(greeting.answer)
        link.closeGracefully()
      },
      frame: () => {},
      tick: () => {},
      closed: ({ cause, sentence }) => {
        const wasHasty = !isPatient && opener.isPatient && (cause === 'late' || cause === 'error')
        reject(new (wasHasty ? HastyError : Error)(`${formatAddress(address)}: ${sentence}`))
      },
    })
    link.expectConnection(connectTimeoutMs, isPatient, 'it did not accept the connection')
    socket.once('connect', () => link.expectWithin(answerTimeoutMs, 'it accepted the connection but did not answer'))
  })
}

/**
 * Why a node that answered must be refused, or null. Throws an Error with the reason when the other node has refused
 * this one.
 */
function judgeAnswer({ socket }: Link, greeting: Greeting): PeerRefusal | null {
  switch (greeting.type) {
    case 'answer': {
      const { answer } = greeting
      const id = answer.type === 'waiting' ? answer.name : answer.id
      return isNamed(socket, id) ? null : refuseName(id)
    }
    case 'otherVersion':
      return refuseVersion(greeting.name, greeting.versions)
    case 'refused':
      if (greeting.refusal.code === tooNew) throw new ProtocolError(olderRelease('it'))
      throw new ProtocolError(`it refuses this node (${greeting.refusal.code}): ${greeting.refusal.sentence}`)
    default:
      throw new ProtocolError('it did not answer the introduction')
  }
}
