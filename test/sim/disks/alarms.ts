// Sees each fork that a node finds. A look at the status could miss an alarm of a process that ends soon.

import type { Transport } from '../../../src/server/node/ports.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'

/** A node finds a fork in a greeting, or in a message, after which it disconnects. */
export function watchAlarms(transport: Transport, onAlarm: (peer: NodeId) => void): Transport {
  const [start, disconnect] = [transport.start.bind(transport), transport.disconnect.bind(transport)]
  transport.disconnect = (peer) => {
    onAlarm(peer)
    disconnect(peer)
  }
  transport.start = (events) => {
    const testified = events.testified.bind(events)
    events.testified = (peer, testimony) => {
      const fork = testified(peer, testimony)
      if (fork !== null) onAlarm(peer)
      return fork
    }
    return start(events)
  }
  return transport
}
