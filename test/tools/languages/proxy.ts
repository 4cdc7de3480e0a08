// A way from a driver to a node, which a scenario can observe and disturb.

import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { until } from '../../../scripts/harness/until.ts'
import type { Scene } from './scene.ts'

/** The answer that the proxy gives to matching requests, instead of passing them on. */
interface OwnAnswer {
  readonly request: RegExp
  readonly status: number
  readonly body: string
  readonly retryAfterS?: number
}

export class NodeProxy {
  url = ''
  /** All that the driver has sent. */
  sent = ''
  /** All that the node has sent. */
  received = ''
  connections = 0
  /** While true, the node's bytes are dropped. */
  isSilent = false
  /** The node's bytes are dropped on each connection whose latest request matches. */
  silences: RegExp | null = null
  /** While true, the text of each error is replaced by as many question marks. */
  rewords = false
  /** Time by which the node's bytes are late. */
  delayMs = 0
  /** The next request that matches reaches the node, but its connection closes in place of the answer. */
  losesAnswerTo: RegExp | null = null
  readonly #sockets: Socket[] = []
  #own: (OwnAnswer & { count: number }) | null = null

  /** Starts a proxy, and a driver that uses it. */
  static async withDriver(scene: Scene): Promise<NodeProxy> {
    const proxy = new NodeProxy()
    const port = Number(new URL(scene.url).port)
    const server = createServer((client) => proxy.#join(client, connect(port, '127.0.0.1')))
    await once(server.listen({ port: 0, host: '127.0.0.1', backlog: 1000 }), 'listening')
    scene.t.after(() => server.close() && proxy.cut())
    proxy.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    await scene.start({ url: proxy.url })
    return proxy
  }

  /** Resolves when the proxy has given the answer this many times. The answer stays until the next call. */
  async answer(given: OwnAnswer | null, times = 0): Promise<void> {
    const own = given && { ...given, count: 0 }
    this.#own = own
    await until(`${times} answers of the proxy`, () => (own?.count ?? 0) >= times)
  }

  /** Closes the open connections. */
  cut(): void {
    for (const socket of this.#sockets.splice(0)) socket.destroy()
  }

  #join(client: Socket, node: Socket): void {
    this.connections++
    this.#sockets.push(client.setNoDelay(), node.setNoDelay())
    let losesAnswer = false
    let request = ''
    client.on('data', (chunk: Buffer) => {
      if (client.writableEnded) return
      this.sent += chunk
      if (/^[A-Z]+ \//.test(String(chunk))) request = String(chunk)
      if (this.#own?.request.test(String(chunk))) {
        this.#own.count++
        const { status, body, retryAfterS } = this.#own
        const more = retryAfterS === undefined ? '' : `retry-after: ${retryAfterS}\r\n`
        client.end(`HTTP/1.1 ${status} No\r\n${more}connection: close\r\ncontent-length: ${body.length}\r\n\r\n${body}`)
        return
      }
      if (this.losesAnswerTo?.test(String(chunk))) {
        this.losesAnswerTo = null
        losesAnswer = true
      }
      // Like most HTTP proxies, it drops the upgrade to a channel. test/real/slow/client/channel disturbs channels.
      const asksForChannel = String(chunk).startsWith('GET /v1/channel ')
      node.write(asksForChannel ? String(chunk).replace(/^upgrade: .*\r\n/im, '') : chunk)
    })
    node.on('data', (chunk: Buffer) => {
      this.received += chunk
      if (losesAnswer) client.destroy()
      else if (!this.isSilent && !this.silences?.test(request))
        setTimeout(() => client.write(this.rewords ? reworded(chunk) : chunk), this.delayMs)
    })
    client.on('error', () => {}).on('close', () => node.end())
    node.on('error', () => {}).on('close', () => setTimeout(() => client.end(), this.delayMs))
  }
}

function reworded(chunk: Buffer): Buffer {
  const text = chunk.toString('latin1').replace(/(?<="detail":")(?:[^"\\]|\\.)*/g, ({ length }) => '?'.repeat(length))
  return Buffer.from(text, 'latin1')
}
