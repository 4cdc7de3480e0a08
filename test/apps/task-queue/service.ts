// A service that hashes files. Every instance accepts tasks and works on them, and the sidecars keep the queue.

import { createHash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join, resolve, sep } from 'node:path'
import { fastify } from 'fastify'
import { type Static, Type } from 'typebox'
import { createClient, JobError } from '../../../src/js/client/client.ts'
import { catalog1, catalog2 } from './catalog.ts'

const Task = Type.Object({ id: Type.String({ pattern: '^[\\w-]{1,100}$' }), path: Type.String({ minLength: 1 }) })
type Options = Readonly<Record<'name' | 'sidecar' | 'folder' | 'release' | 'port' | 'hook-port', string>>

export async function startService({ name, sidecar: url, folder, release, ...ports }: Options) {
  const catalog = await (release === '2' ? catalog2 : catalog1).start({ url, port: Number(ports['hook-port']) })

  const raft = createClient({ url, label: name })
  const worker = raft.queue<string>('files').work(
    async ({ id, data: path, token }) => {
      console.log(`Started ${id} with token ${token}`)
      const file = resolve(folder, path)
      if (!file.startsWith(join(resolve(folder), sep))) throw new JobError('Outside the folder', { retryIn: 'never' })
      const content = await readFile(file)
      const digest = createHash('sha256').update(content).digest('hex')
      return { digest, ...(await catalog.record({ digest, path })), token }
    },
    { slots: 32, stopOnSignals: false },
  )

  // Requests do not wait for a sidecar that restarts: their clients try another instance, with the same id.
  const impatient = createClient({ url, retryUnreachable: false })
  const files = impatient.queue<string>('files')
  const http = fastify({ forceCloseConnections: true })
  http.post<{ Body: Static<typeof Task> }>('/tasks', { schema: { body: Task } }, async ({ body }) => {
    return await files.add(body.path, { id: body.id, timeoutMs: 2000 })
  })
  http.get<{ Params: { id: string } }>('/tasks/:id', async ({ params }, reply) => {
    return (await files.get(params.id)) ?? reply.code(404).send({ reason: 'There is no such task' })
  })
  http.get('/catalog', () => catalog.read(({ originals }, { version }) => ({ version, originals: [...originals] })))
  await http.listen({ host: '127.0.0.1', port: Number(ports.port) })

  // Running jobs call the catalog, so it closes last.
  return async function stop() {
    await Promise.all([http.close(), worker.stop()])
    await Promise.all([impatient.close(), raft.close(), catalog.close()])
  }
}
