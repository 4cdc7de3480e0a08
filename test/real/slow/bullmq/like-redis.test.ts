// The same programs run on a real Redis and on a sidecar, and must see the same results and events.

import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { after, before, test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import {
  type Backend,
  type Installation,
  install,
  skip,
  type Version,
  versions,
} from '../../../tools/bullmq/installation.ts'
import type { Request } from '../../../tools/bullmq/programs/player.ts'
import { scenarios } from '../../../tools/bullmq/scenarios/all.ts'
import type { Transcript } from '../../../tools/bullmq/scenarios/scene.ts'
import { orInSoak } from '../../../tools/variants.ts'

interface Answer {
  readonly queue: string
  readonly transcript?: Transcript
  readonly error?: string
}

let installation: Installation
const players = new Map<string, ChildProcess>()

before(async () => {
  if (!skip) installation = await install(['player', 'sandboxed', 'nest-service'])
})
after(() => installation?.close())

async function play(version: Version, backend: Backend, request: Request): Promise<Transcript> {
  const name = `${version} on ${backend}`
  const player = players.get(name) ?? installation.start('player', version, backend)
  players.set(name, player)
  let answer: Answer | undefined
  const listen = (message: Answer) => {
    if (message.queue === request.queue) answer = message
  }
  player.on('message', listen).send(request)
  const hasEnded = () => answer !== undefined || !player.connected
  // The second wait lets a scenario that hangs say for what it waits.
  await until(hasEnded).catch(() => until(`the ${name}`, hasEnded))
  player.off('message', listen)
  return answer?.transcript ?? assert.fail(`The ${name} failed: ${answer?.error ?? 'its process ended'}`)
}

for (const version of Object.keys(versions) as Version[]) {
  for (const [number, title] of Object.keys(scenarios).entries()) {
    if (version === 'oldest' && number % orInSoak(5, 1) !== 0) continue
    test(`${title} (${version} BullMQ)`, { skip }, async () => {
      const request = { title, queue: `${version} ${number}` }
      const [onSidecar, onRedis] = await Promise.all([
        play(version, 'sidecar', request),
        play(version, 'redis', request),
      ])
      assert.notDeepEqual(onRedis, { notes: {}, events: {} })
      assert.deepEqual(onSidecar, onRedis)
    })
  }
}

for (const backend of ['redis', 'sidecar'] as const) {
  test(`a service with NestJS runs a flow with a retry on ${backend}, and then ends`, { skip }, async () => {
    const service = installation.start('nest-service', 'newest', backend)
    const output = text(service.stdout ?? assert.fail())
    const closed = once(service, 'close')
    await until('the service to end', () => service.exitCode !== null)
    assert.deepEqual(await closed, [0, null])
    assert.deepEqual(JSON.parse(await output), { failures: ['the catalogue is busy'], results: [642], completed: 1 })
  })
}
