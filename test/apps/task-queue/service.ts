// The hooks for the sidecar and the API for clients. The queue is in memory, and the sidecar restores it.

import { fastify } from 'fastify'
import { type Static, Type } from 'typebox'
import { type Client, SidecarError } from '../../../src/client/client.ts'
import { createHooks } from '../../../src/client/hooks.ts'
import { type Answer, Queue, type Task } from './queue.ts'

const NewTask = Type.Object({ id: Type.String({ pattern: '^[!-~]{1,200}$' }), path: Type.String({ minLength: 1 }) })

export function createService(sidecar: Client, secret: string | undefined) {
  let queue = new Queue()
  let position = 0
  const hooks = createHooks({
    apply(command, { index, timestampMs }) {
      position = index
      return queue.apply(command, timestampMs)
    },
    position: () => position,
    snapshot: () => [...queue.tasks.values()],
    async restore(state, index) {
      queue = new Queue(await state.json<Task[]>())
      position = index
    },
    ...(secret === undefined ? {} : { secret }),
  })
  // Requests in progress wait for results of `apply`. So the hooks have their own server, which closes last.
  const http = fastify()
  http.addHook('onClose', () => hooks.close())
  // An idle client would delay the end.
  http.addHook('onResponse', async () => http.server.listening || http.server.closeIdleConnections())

  // The id is the idempotency key, so a task is enqueued once. After the short time-out, try another instance.
  http.post<{ Body: Static<typeof NewTask> }>('/tasks', { schema: { body: NewTask } }, async ({ body }) => {
    const command = { op: 'enqueue', id: body.id, path: body.path }
    const { result, duplicate } = await sidecar.propose<Answer>(command, { key: body.id, timeoutMs: 2000 })
    return { ...result, duplicate }
  })
  // Linearizable on every instance: after the barrier, the queue holds every acknowledged command.
  http.get<{ Params: { id: string } }>('/tasks/:id', async ({ params }, reply) => {
    await sidecar.barrier({ timeoutMs: 2000 })
    return queue.tasks.get(params.id) ?? reply.code(404).send({ reason: 'there is no such task' })
  })
  // The state of this instance, which may be behind.
  http.get('/stats', () => ({ position, ...queue.stats(Date.now()) }))
  http.get('/history', () => ({ position, tasks: [...queue.tasks.values()] }))
  http.setErrorHandler((error, _request, reply) => {
    if (!(error instanceof SidecarError)) return reply.send(error)
    return reply.code(error.status === 422 ? 422 : 503).send({ code: error.code, reason: error.message })
  })
  return { http, hooks, queue: () => queue }
}
