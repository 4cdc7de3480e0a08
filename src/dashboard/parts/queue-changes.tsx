// Changes of a queue: pausing, settings and deleting.

import { maxJobsForWarning, owingStates, removalRiskOfMany, unknownRemovalRisk } from '../../common/begun-work.ts'
import { type FailureTarget, targetOfText } from '../../common/failure-target.ts'
import { some } from '../../common/words.ts'
import { go, type Query } from '../address.ts'
import type { JobPage, QueueResponse } from '../node/answers.ts'
import { call, pathOf } from '../node/call.ts'
import { isTarget, quantity, settingText, sum, unsetText } from '../words.ts'
import type { Question } from './action.tsx'

interface SettingSchema {
  readonly type?: string
  readonly description?: string
  readonly anyOf?: readonly SettingSchema[]
}

interface OpenApi {
  readonly components: {
    readonly schemas: { readonly QueueSettings: { readonly properties: Readonly<Record<string, SettingSchema>> } }
  }
}

export async function setPaused(queue: string, paused: boolean): Promise<string | Question> {
  const path = pathOf(['queues', queue])
  async function run(): Promise<string> {
    await call('PUT', path, { body: JSON.stringify({ paused }) })
    return paused ? `The queue ${queue} is paused. Running jobs continue.` : `The queue ${queue} is resumed.`
  }
  if (paused || !(await call<QueueResponse>('GET', path)).isPausedByRestore) return await run()
  const due = { waitsForMessage: 'true', to: new Date().toISOString(), count: 'true', limit: '3' }
  const { jobs, count = 0 } = await call<JobPage>('GET', pathOf(['jobs', queue], due))
  const body = (
    <>
      <p>Jobs that ran after the backup was made will run again, unless you cancel them before you resume.</p>
      {count > 0 && (
        <p>
          A message is still missing in {quantity(count, 'due job')}, such as {some(jobs.map(({ id }) => id))}. Overdue
          waits time out when you resume, so first send the lost messages, and then cancel the jobs that have ended
          since the backup. <code>raft-sidecar resume</code> lists those waits.
        </p>
      )}
    </>
  )
  return { title: `Resume ${queue} after a restore?`, agree: 'Resume', isDangerous: true, body, run }
}

/** The form follows from the node's OpenAPI document, so it has every setting that the node has. */
export async function editSettings(queue: string): Promise<Question> {
  const path = pathOf(['queues', queue])
  const [{ settings }, { components }] = await Promise.all([
    call<QueueResponse>('GET', path),
    call<OpenApi>('GET', 'openapi.json'),
  ])
  const schemas = components.schemas.QueueSettings.properties
  const rows = Object.entries(settings).filter(([name]) => name !== 'paused')
  return {
    title: `Settings of ${queue}`,
    agree: 'Save',
    body: (
      <div class="settings">
        {rows.map(([name, value]) => (
          <label key={name} for={`setting-${name}`}>
            <span>
              {name}
              <small>{schemas[name]?.description}</small>
            </span>
            {typeof value === 'boolean' ? (
              <input id={`setting-${name}`} type="checkbox" name={name} defaultChecked={value} />
            ) : (
              <input
                id={`setting-${name}`}
                name={name}
                defaultValue={settingText(value ?? '')}
                placeholder={value === null ? unsetText(name) : ''}
              />
            )}
          </label>
        ))}
      </div>
    ),
    async run(fields) {
      // Only changed settings are sent, so that a change by another person stays.
      const changes = rows.flatMap(([name, old]): [string, unknown][] => {
        if (typeof old === 'boolean') return fields.has(name) === old ? [] : [[name, !old]]
        const text = String(fields.get(name)).trim()
        return text === settingText(old ?? '') ? [] : [[name, settingOf(name, text, schemas[name] ?? {})]]
      })
      if (changes.length === 0) return 'No setting was changed.'
      await call('PUT', path, { body: JSON.stringify(Object.fromEntries(changes)) })
      return `The settings of ${queue} are saved.`
    },
  }
}

/** The node refuses what does not fit, and says why. */
function settingOf(name: string, text: string, schema: SettingSchema): string | number | FailureTarget | null {
  if (text === '') return null
  if (isTarget(name)) return targetOfText(text)
  return /^\d+$/.test(text) && [schema, ...(schema.anyOf ?? [])].some(({ type }) => type === 'integer')
    ? Number(text)
    : text
}

async function deletionRiskOf(queue: string): Promise<string | null> {
  const read = (query: Query) => call<JobPage>('GET', pathOf(['jobs', queue], { ...query, count: 'true' }))
  const pages: JobPage[] = []
  let withFinishedSteps = 0
  for (const state of owingStates) {
    pages.push(await read({ state, limit: String(maxJobsForWarning) }))
    withFinishedSteps += (await read({ state, limit: '1', hasFinishedSteps: 'true' })).count ?? 0
  }
  const isPartial = pages.some(({ jobs, count = 0 }) => jobs.length < count)
  return removalRiskOfMany({ change: 'delete', seen: pages.flatMap(({ jobs }) => jobs), isPartial, withFinishedSteps })
}

export async function askToDeleteQueue(queue: string): Promise<Question> {
  const path = pathOf(['queues', queue])
  const { waiting, delayed, running, blocked, failed, done, cancelled } = await call<QueueResponse>('GET', path)
  const jobs = quantity(sum([waiting, delayed, running, blocked, failed, done, cancelled]), 'job')
  // A node that cannot search must still delete, because that may be how the operator relieves it.
  const risk = await deletionRiskOf(queue).catch(() => unknownRemovalRisk('delete'))
  return {
    title: `Delete ${queue} and its ${jobs}?`,
    agree: 'Delete the queue',
    isDangerous: true,
    body: (
      <>
        <p>Its jobs and settings are deleted, and running jobs are cancelled. This cannot be undone.</p>
        {risk !== null && <p class="critical">{risk}</p>}
        <label class="field">
          Type the name of the queue
          <input name="name" autocomplete="off" required />
        </label>
      </>
    ),
    async run(fields) {
      if (fields.get('name') !== queue) throw new Error(`Nothing was deleted: type \`${queue}\` to confirm.`)
      await call('DELETE', path)
      go('#/')
      return `The queue ${queue} is deleted.`
    },
  }
}
