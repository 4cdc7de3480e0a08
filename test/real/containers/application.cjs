// The application in the containers of the test. It writes all the time, and prints each outcome as a line of JSON.
// With the argument `work`, it instead runs one endless job through each node, with a client for each.

const { hostname } = require('node:os')
const { setTimeout: delay } = require('node:timers/promises')
const { createClient } = require('/opt/client.cjs')

const { API_TOKEN: token, RAFT_SIDECAR_URL: urls } = process.env
const print = (event) => console.log(JSON.stringify({ atMs: Date.now(), ...event }))
const connect = (url) => createClient({ ...(url && { url, token }), onError: () => {} })

async function write() {
  const raft = connect(urls?.split(','))
  for (;;) {
    const startMs = Date.now()
    const key = `${hostname()}/${startMs}`
    await raft.kv.set(key, 1, { timeoutMs: 20_000 }).then(
      () => print({ key, tookMs: Date.now() - startMs }),
      (error) => print({ failure: error.message, tookMs: Date.now() - startMs }),
    )
    await delay(100)
  }
}

async function work(url, at) {
  const queue = connect(url).queue(`endless-${at}`)
  const handler = async ({ attempt }, { signal }) => {
    print({ attempt })
    await delay(3_000_000, null, { signal }).catch(() => print({ failure: `${url}: ${signal.reason.message}` }))
  }
  queue.work(handler, { onError: () => {} })
  await queue.add(null)
}

process.on('SIGTERM', () => process.exit())
if (process.argv[2] === 'work') urls.split(',').forEach(work)
else void write()
