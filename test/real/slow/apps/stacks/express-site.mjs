// Hooks and a listener in Express, with compression. The snapshot is a stream of unknown length.

import { createHash } from 'node:crypto'
import compression from 'compression'
import express from 'express'
import { Webhook } from 'standardwebhooks'

const webhook = new Webhook(process.env.APP_SECRET)
let notes = []
let saved = { position: 0 }

function add(text) {
  return typeof text === 'string' ? { id: notes.push(text.toWellFormed()) } : { error: 'invalid' }
}

const raft = express.Router()
raft.use(express.raw({ type: () => true, limit: '1gb' }), (request, response, next) => {
  try {
    webhook.verify(request.method === 'PUT' ? request.get('raft-position') : (request.body ?? ''), request.headers)
  } catch {
    return response.sendStatus(401)
  }
  const hook = request.method === 'PUT' ? 'restore' : request.path.slice(1)
  const named = request.get('webhook-id').replace(/(-\d+)+$/, '')
  if (!['apply', 'commands'].includes(hook) && !named.endsWith(`-${hook}`)) return response.sendStatus(401)
  next()
})

raft.post(['/apply', '/commands'], (request, response) => {
  const { after, commands } = JSON.parse(request.body)
  const isBatch = commands?.length > 0 && [after, ...commands.map(({ index }) => index)].every(Number.isInteger)
  if (!isBatch) return response.sendStatus(400)
  if (commands.some(({ version }) => version > 1)) return response.sendStatus(503)
  if (after !== saved.position) return response.status(409).json(saved)
  const results = commands.map(({ command }) => add(command?.text))
  saved = { position: commands.at(-1).index, positionTimestamp: commands.at(-1).timestamp }
  if (request.path === '/apply') response.json({ results })
  else response.sendStatus(204)
})

raft.get('/position', (_, response) => {
  response.json({ position: saved.position, machine: { version: 1, deterministic: true, digest: true } })
})

raft.get('/digest', (_, response) => {
  response.json({ position: saved.position, digest: createHash('sha256').update(JSON.stringify(notes)).digest('hex') })
})

raft.post('/snapshot', (request, response) => {
  const end = request.get('raft-end')
  response.type('json').set({ 'raft-position': saved.position, 'raft-end': end })
  response.write(JSON.stringify(notes))
  response.end(end)
})

raft.put('/snapshot', (request, response) => {
  if (request.get('raft-version') > 1) return response.sendStatus(503)
  const { length } = request.body
  if (Number(request.get('raft-length')) !== length) return response.sendStatus(400)
  notes = JSON.parse(request.body)
  saved = { position: Number(request.get('raft-position')) }
  response.sendStatus(204)
})

express()
  .set('trust proxy', 'loopback')
  .use(compression())
  .use('/raft', raft)
  .get('/notes', (_, response) => response.json(notes))
  .listen(process.env.PORT, '127.0.0.1')
