// Whether a node without credentials would be let in. The watch asks throughout a change, because a state between two
// of its steps counts too.

import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../../../../scripts/harness/until.ts'
import { askNodes } from '../../../../src/cli/offline/ask-nodes.ts'
import type { Machine } from './machine.ts'

/** A node changes its protection only by a restart, and the next restart takes longer than this. */
const pauseMs = 500

export class ProtectionWatch {
  readonly #unprotected = new Set<string>()

  /** Asks until the signal is aborted. */
  async follow({ name, address }: Machine, signal: AbortSignal): Promise<void> {
    const asking = {
      cluster: 'orders',
      name: 'guest',
      peerAddress: '10.0.0.254:4000',
      peerCredentials: null,
      peerInsecure: true,
    }
    while (!signal.aborted) {
      for (const { type } of (await askNodes(asking, [`${address}:4000`])).values())
        if (type !== 'silent' && type !== 'unclear') this.#unprotected.add(name)
      await delay(pauseMs)
    }
  }

  /** Names of the machines that have answered without TLS since the last call. */
  take(): readonly string[] {
    const names = [...this.#unprotected]
    this.#unprotected.clear()
    return names
  }
}

/**
 * `machine` has certificates. It gets the state in which the runbook of release 0.6 left it: PEER_INSECURE, and a
 * drop-in that systemd understands only since 251. The other nodes accept only certificates.
 */
export async function checkEarlierDropIn(machine: Machine, other: Machine, watch: ProtectionWatch): Promise<void> {
  const dropIn = '/etc/systemd/system/raft-sidecar@orders.service.d/credentials.conf'
  const status = () => other.sh('raft-sidecar status --instance orders --json || true')
  await machine.sh(`for name in TLS_CERT TLS_KEY TLS_CA; do echo Environment=$name=%d/$name >>${dropIn}; done`)
  await machine.sh("sed -i 's/^PEER_INSECURE=.*/PEER_INSECURE=true/' /etc/raft-sidecar/orders.env")
  await machine.sh('raft-sidecar-install --upgrade')
  await until('the watch to notice the open node', () => watch.take().includes(machine.name))
  await until('another node to warn', async () => (await status()).includes(`${machine.name} accepts peers without`))
  await machine.sh('raft-sidecar-install orders PEER_INSECURE=false')
  await until('the warning to end', async () => !(await status()).includes('insecure-peers'))
  assert.ok(watch.take().every((name) => name === machine.name))
}
