// What operators do: deploy a new version, skip a command, repair an instance, and retry many jobs.

import { SidecarError } from '../../../../src/js/client/client.ts'
import { reportedWithinMs } from '../checkers/symptoms.ts'
import { eventsOf } from '../history.ts'
import { outageKey, persistent, queues, unreadableCommand } from '../programs/settings.ts'
import { type Fault, outlast, type Scene, withState } from './fault.ts'

const importCount = 300
const options = { timeoutMs: 5000 }

async function deploy({ cluster, drawn, tell, last }: Scene): Promise<void> {
  const version = drawn[0].version + 1
  for (const spare of cluster.spares) spare.version = version
  for (const machine of drawn) {
    tell(`the application of ${machine.id} answers 404, and restarts with version ${version}`)
    machine.behave({ type: 'not-found' })
    await last(0.1)
    await Promise.all([machine.application.stop('SIGTERM'), machine.worker.stop('SIGTERM')])
    machine.version = version
    machine.application.start()
    machine.worker.start()
    await cluster.untilReady(machine)
  }
  if (cluster.receiver === 'listener') return
  await cluster.until(`a command of version ${version}`, () =>
    eventsOf(cluster.history.read(), 'applied').some((applied) => applied.version === version),
  )
}

/** The operator skips the command only when the status advises it. */
async function skip({ cluster, number, tell }: Scene): Promise<void> {
  tell('no application can take a command, and the operator skips it')
  const { index } = await cluster.ask('the unreadable command to be committed', ({ client }) =>
    client.propose(unreadableCommand, { ...options, key: `unreadable-${number}`, wait: 'committed' }),
  )
  const advice = `skip ${index}\``
  await cluster.until(`the status to name command ${index}`, async () =>
    (await cluster.observe()).some((status) => status?.problems.some(({ next }) => next?.includes(advice))),
  )
  await cluster.ask(`the skip of command ${index}`, ({ client }) =>
    client.skip(index, options).catch(async (error: unknown) => {
      // No listener can have this command, and the refusal then advises `--no-strict`.
      if (cluster.receiver === 'listener' && error instanceof SidecarError && error.code === 'member-unreachable')
        return void (await client.skip(index, { ...options, strict: false }))
      // An earlier attempt may have succeeded without an answer. A node whose delivery still stops at an earlier
      // command refuses with the same code, and then the operator must ask again.
      if (!(error instanceof SidecarError) || !error.message.includes('it is skipped already')) throw error
    }),
  )
}

async function repair({ cluster, drawn, tell }: Scene): Promise<void> {
  const [machine] = drawn
  const { history } = cluster
  tell(`the instance of ${machine.id} goes wrong, and the operator repairs it`)
  await Promise.all(drawn.map((each) => cluster.untilReady(each)))
  // An earlier fault may have lost the digests that confirm a copy. That copy and its source would be one witness.
  await cluster.ask('equal digests of all instances', async ({ client }) => {
    const { outcome } = await client.compareInstances({ timeoutMs: 10_000 })
    if (outcome !== 'equal') throw new Error(`The outcome of the comparison is "${outcome}"`)
  })
  await cluster.until(`a wrong result of ${machine.id}`, () => {
    machine.behave({ type: 'deviates' })
    return eventsOf(history.read(), 'applied').findLast(({ node }) => node === machine.id)?.isWrong === true
  })
  machine.behave({ type: 'honest' })
  await outlast(reportedWithinMs.difference)
  await cluster.ask(`the repair of ${machine.id}`, async ({ client }) => {
    const { state, detail, index } = await client.repair(machine.id)
    if (state !== 'done') throw new Error(`The state of the repair is "${state}": ${detail}`)
    history.record('repaired', machine.id, { index })
  })
  await cluster.untilReady(machine)
}

async function retryMany({ cluster, drawn: [first], number, tell }: Scene): Promise<void> {
  tell(`${importCount} jobs fail, and the operator retries them`)
  const batch = `import-${number}`
  const ids = Array.from({ length: importCount }, (_, i) => `${batch}-${i}`)
  const info = () => first.client.queue(queues.imports).info(options)
  await cluster.ask('the jobs to be added', async ({ client }) => {
    await client.kv.set(outageKey, true, options)
    await Promise.all(ids.map((id) => client.queue(queues.imports).add(null, { id, ...persistent, ...options })))
  })
  await cluster.until('the jobs to fail', async () => (await info()).failed >= importCount)
  await cluster.ask('the retry of all jobs', async ({ client }) => {
    await client.kv.delete(outageKey, options)
    await client.queue(queues.imports).retryAll(options)
  })
  cluster.history.record('retried', '', { batch, count: importCount })
  await cluster.until('the retried jobs to end', async () => {
    const { waiting, delayed, running } = await info()
    return waiting + delayed + running === 0
  })
}

const common = { group: 'operators', needs: [] } as const

export const operatorActions: readonly Fault[] = [
  { ...common, name: 'deploy', run: deploy },
  { ...common, name: 'skip', receivers: ['hooks', 'listener', 'handwritten'], run: skip },
  { ...common, name: 'repair', receivers: withState, isLasting: true, run: repair },
  { ...common, name: 'retry-many', run: retryMany },
]
