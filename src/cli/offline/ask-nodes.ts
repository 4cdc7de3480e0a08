// Asks other nodes whether they belong to a cluster, before `restore` or `recover` begins a new one. Uses the node's
// peer credentials, and takes a few seconds at most, whatever the other nodes do.

import { randomBytes } from 'node:crypto'
import { connect } from 'node:net'
import { atMost } from '../../common/timeout.ts'
import { messageOf } from '../../server/base/errors.ts'
import { type Address, formatAddress, parseAddress } from '../../server/config/address.ts'
import { introduce } from '../../server/peers/introductions/introducing.ts'
import { peerSettings } from '../../server/peers/settings.ts'
import type { Asked } from '../../server/recovery/others.ts'
import { readCredentials } from '../../server/sidecar/peer-credentials.ts'
import type { AskNodes } from '../environment.ts'

const patienceMs = 3000
const connectTimeoutMs = 500

export const askNodes: AskNodes = async (asking, addresses) => {
  const { cluster, name, peerAddress, peerCredentials: source } = asking
  const credentials = source && (await readCredentials(source, name))
  const refuse = () => Promise.reject(new Error('This command answers no questions.'))
  const logger = { info: () => {}, warn: () => {} }
  const shared = peerSettings({
    id: name,
    cluster,
    appUrl: null,
    hasApplication: false,
    foundingDigest: '',
    peerAddress,
    answer: refuse,
    listen: { host: '', port: 0 },
    decodeRecords: () => [],
    logger,
    random: Math.random,
    security: { credentials, allowsPlain: asking.peerInsecure },
  })
  const introduction = { cluster, name, incarnation: randomBytes(8).toString('hex'), wantsToJoin: false }
  async function ask(address: Address): Promise<Asked> {
    try {
      return await introduce(shared, address, introduction, 0)
    } catch (error) {
      return { type: (await isListening(address)) ? 'unclear' : 'silent', why: messageOf(error) }
    }
  }
  // A node that is slow to answer, or whose name resolves slowly, may still be alive.
  const late: Asked = { type: 'unclear', why: `it has not answered within ${patienceMs / 1000} s` }
  const asked = addresses.map(async (text): Promise<[string, Asked]> => {
    const address = parseAddress(text, 1)
    if (address === null) return [text, { type: 'silent', why: `${text} is not host:port` }]
    return [formatAddress(address), (await atMost(patienceMs, ask(address))) ?? late]
  })
  const answers = new Map(await Promise.all(asked))
  for (const socket of shared.sockets) socket.destroy()
  return answers
}

/** Whether any process accepts TCP connections at this address. */
export function isListening({ host, port }: Address): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: connectTimeoutMs })
    const end = (accepted: boolean) => {
      socket.destroy()
      resolve(accepted)
    }
    socket.once('connect', () => end(true))
    socket.once('timeout', () => end(false))
    socket.once('error', () => end(false))
  })
}
