// The limits of the whole store. Each case fills a table to just below its limit, and then adds the last rows.

import { maxBatchBodyBytes, maxLines } from '../../../../src/server/api/bodies/lines.ts'
import { maxDeletedKeys } from '../../../../src/server/store/command.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import { characters, jsonBytesOf, textOfJsonBytes, textOfLength, times } from './texts.ts'
import { batch, openSession, type Request, type Trial, transaction, worker } from './trial.ts'

export async function fillQueues(trial: Trial): Promise<void> {
  const { random } = trial
  await trial.start()
  const names = times(limits.queues - 1 - random.integer(3), () => trial.newName())
  await trial.send(batch(names.map((name) => [{ addJob: name, id: 'a', data: 0 }])), 'accepted')
  const room = () => limits.queues - trial.store.queues.all().length
  const newQueue = () =>
    random.pick([
      { addJob: trial.newName(), data: 0 },
      { drawNumber: trial.newName() },
      { takeJobs: trial.newName(), session: worker, count: 1, wait: true },
    ])
  await trial.send(transaction(times(room() + 1, newQueue)), 'refused')
  if (random.chance(0.5)) await trial.send(batch(times(room() + 1, () => [newQueue()])), 'refused')
  else await trial.send(transaction(times(room(), newQueue)), 'accepted')
  await trial.send({ to: `PUT /v1/queues/${trial.newName()}`, body: { attempts: 1 } }, 'refused')
  await trial.send({ to: `POST /v1/jobs/${trial.newName()}/work?session=${worker}` }, 'refused')
  await trial.send({ to: `POST /v1/jobs/${names[0]}`, body: 0 }, 'accepted')

  // The store also adds jobs on its own, to queues that may not exist yet.
  const queue = names[1] as string
  const target = { [random.pick(['onFailure', 'onUnread'])]: { queue: trial.newName() } }
  await trial.send({ to: `PUT /v1/queues/${queue}`, body: target }, 'either')
  const message = { sendMessage: 'a', queue, name: 'unread' }
  await trial.send(transaction([message, { takeJobs: queue, session: worker, count: 1 }]), 'accepted')
  const token = trial.store.queues.get(queue)?.jobs.get('a')?.runs.token
  const outcome = 'onFailure' in target ? { error: 'e', retryIn: 'never' } : { result: 0 }
  await trial.send(transaction([{ finishJob: 'a', queue, token, ...outcome }]), 'accepted')
}

export async function fillSchedules(trial: Trial): Promise<void> {
  await trial.start()
  const timing = { kind: 'every', everyMs: limits.durationMs } as const
  const fields = { op: 'schedule', timing, missed: 'skip', job: { queue: 'q' }, json: '0' } as const
  await trial.propose(times(limits.schedules - 1, (at) => ({ ...fields, name: `s${at}` })))
  const set = (name: string) => ({ to: `PUT /v1/schedules/${name}`, body: { every: '1d', job: { queue: 'q' } } })
  await addLastRow(trial, set)
  await trial.send(set('s0'), 'accepted')
  for (const action of ['pause', 'resume', 'pause'])
    await trial.send({ to: `POST /v1/schedules/s0/${action}` }, 'accepted')
}

export async function fillSessions(trial: Trial): Promise<void> {
  await trial.start()
  await trial.propose(times(limits.sessions - trial.store.sessions.size - 1, (at) => openSession(`s${at}`)))
  await addLastRow(trial, (name) => ({
    to: trial.random.pick(['POST /v1/sessions', `POST /v1/locks/${name}`, 'POST /v1/jobs/q/work']),
  }))
}

export async function fillLocks(trial: Trial): Promise<void> {
  await trial.start()
  const lockCount = trial.random.pick([1, 1000, limits.claims])
  const fields = { op: 'lock', session: worker, waits: true } as const
  await trial.propose(times(limits.claims - 1, (at) => ({ ...fields, lock: `${at % lockCount}`, claim: `${at}` })))
  await addLastRow(trial, (name) => ({
    to: `POST /v1/locks/${trial.random.pick(['0', name])}?session=${worker}&claim=${name}`,
  }))
}

export async function fillIdempotencyKeys(trial: Trial): Promise<void> {
  const maxIdempotencyKeys = 1 + trial.random.integer(5)
  await trial.start({ maxIdempotencyKeys })
  const set = (name: string) => ({ to: `PUT /v1/kv/${name}`, body: 0, headers: { 'idempotency-key': name } })
  for (let count = 1; count < maxIdempotencyKeys; count++) await trial.send(set(trial.newName()), 'accepted')
  await addLastRow(trial, set)
}

/** The largest batches, and the most keys that one call deletes. */
export async function fillBatches(trial: Trial): Promise<void> {
  await trial.start()
  const sets = (count: number) => times(count, () => [{ set: `p/${trial.newName()}`, value: 0 }])
  await trial.send(batch(sets(maxLines + 1)), 'refused')
  await trial.send(batch(sets(maxLines)), 'accepted')
  await trial.send(batch(sets(maxDeletedKeys + 1 - maxLines)), 'accepted')
  await trial.send({ to: 'DELETE /v1/kv?prefix=p/' }, 'refused')
  const [first] = trial.store.list('p/', null)
  await trial.send(transaction([{ delete: first?.key }]), 'accepted')
  await trial.send({ to: 'DELETE /v1/kv?prefix=p/' }, 'accepted')

  const character = trial.random.pick(characters)
  const lineOf = (sizeBytes: number) => {
    const bare = jsonBytesOf({ then: [{ set: 'large', value: '' }] })
    return [{ set: 'large', value: textOfJsonBytes(character, sizeBytes - bare) }]
  }
  const lineBytes = trial.settings.maxCommandBytes
  const lines = times(maxBatchBodyBytes / lineBytes - 1, () => lineOf(lineBytes - '\n'.length))
  await trial.send(batch([lineOf(lineBytes + 1)]), 'refused')
  await trial.send(batch([lineOf(lineBytes), ...lines.slice(1), lineOf(lineBytes - 100), lineOf(99)]), 'refused')
  await trial.send(batch([...lines, lineOf(lineBytes)]), 'accepted')
}

/** Only attempts and messages may use the reserve, so these writes must all stay within MAX_STORE_BYTES. */
export async function fillStore(trial: Trial): Promise<void> {
  const { random } = trial
  await trial.start({ maxStoreBytes: 256 * 1024 })
  const { store } = trial
  const room = () => store.maxBytes - store.sizeBytes
  await trial.send(transaction([{ addJob: 'q', id: 'a', unique: 'a', data: 0 }]), 'accepted')
  const pad = (length: number) => ({ to: 'PUT /v1/kv/pad', body: 'x'.repeat(length) })
  await trial.send(pad(0), 'accepted')
  const padLength = room()
  await trial.send(pad(padLength + 1), 'refused')
  await trial.send(pad(padLength), 'accepted')
  // Each kind of add meets a store that has a little less room than it takes.
  for (const add of [{}, { id: 'b', group: 'g' }, { id: 'b', delay: '1h' }, { id: 'b', group: 'g', delay: '1h' }]) {
    for (const left of [260, 300, 400, 500]) {
      await trial.send(pad(padLength - left), 'accepted')
      await trial.send(transaction([{ addJob: 'added', data: 0, ...add }]), 'either')
      const jobs = store.queues.get('added')?.jobs.byState
      for (const { id } of [...(jobs?.waiting.all() ?? []), ...(jobs?.delayed.all() ?? [])])
        await trial.send(transaction([{ deleteJob: id, queue: 'added' }]), 'accepted')
    }
  }
  await trial.send(pad(padLength - 20_000), 'accepted')

  const name = () => textOfLength(random.pick(characters), random.pick([5, limits.nameLength]), `${trial.newName()}.`)
  const update = { updateJob: 'a', queue: 'q' }
  const growing = (value: string) => [
    { set: name(), value },
    { set: name(), value, ttl: '1h' },
    { addJob: 'added', data: value },
    { addJob: 'added', data: value, id: name(), group: name(), name: name() },
    { ...update, meta: { [random.pick(['m', 'n'])]: value } },
    { ...update, deleteMeta: [random.pick(['m', 'n'])] },
    { addJob: 'q', unique: 'a', replace: true, data: random.pick([0, value]) },
  ]
  for (let round = 0; round < 40; round++) {
    const count = 1 + random.integer(4)
    const valueBytes = Math.max(Math.floor(room() / random.pick([1, count])) - random.pick([0, 300, 600, 2000]), 0)
    const changes = times(count, () => random.pick(growing(textOfJsonBytes(random.pick(characters), valueBytes))))
    await trial.send(transaction(changes), 'either')
    if (room() > 2000) continue
    const keys = [...store.list('', null)].filter(({ key }) => key !== 'pad').map(({ key }) => ({ delete: key }))
    const jobs = store.queues.get('added')?.jobs.byState.waiting.all() ?? []
    await trial.send(transaction([...keys, ...jobs.map(({ id }) => ({ deleteJob: id, queue: 'added' }))]), 'accepted')
  }
}

async function addLastRow(trial: Trial, add: (name: string) => Request): Promise<void> {
  await trial.send(add('last'), 'accepted')
  await trial.send(add('past'), 'refused')
}
