// The question that sends a message to a job.

import { some } from '../../../common/words.ts'
import type { SentMessageResponse, ShownJob } from '../../node/answers.ts'
import { call, pathOf } from '../../node/call.ts'
import type { Question } from '../../parts/action.tsx'
import { awaitedMessages } from '../../waits.ts'
import { withTypedJson } from './typed-json.ts'

export function sendMessage(job: ShownJob): Question {
  const awaited = awaitedMessages(job)
  const awaitedText = some(awaited.map((name) => `“${name}”`))
  return {
    title: `Send a message to ${job.id}`,
    agree: 'Send',
    body: (
      <>
        <p>
          {awaited.length > 0
            ? `The job waits for ${awaitedText}. `
            : 'The job waits for no message now. It keeps this one until its handler asks for it. '}
          Only the first message of a name counts, and it cannot be taken back.
        </p>
        <label class="field">
          Name
          <input name="name" defaultValue={awaited[0] ?? ''} autocomplete="off" required />
        </label>
        <label class="field">
          Value, as JSON
          <textarea name="value" rows={6} spellcheck={false} placeholder="null" />
        </label>
        {awaited.length > 0 && (
          <p>
            <label>
              <input type="checkbox" name="early" /> This message is for a later wait
            </label>
          </p>
        )}
      </>
    ),
    async run(fields) {
      const name = String(fields.get('name'))
      if (!awaited.includes(name)) {
        if (name !== name.trim())
          throw new Error(`Nothing was sent: the name “${name}” begins or ends with a space. Remove the space.`)
        if (awaited.length > 0 && !fields.has('early'))
          throw new Error(
            `Nothing was sent: the job waits for ${awaitedText}, not for “${name}”. Correct the name, or choose “This message is for a later wait”.`,
          )
      }
      const value = String(fields.get('value')).trim() || 'null'
      const body = `{"then":[${withTypedJson({ sendMessage: job.id, queue: job.queue, name }, 'value', value)}]}`
      const { results } = await call<{ readonly results: readonly [Pick<SentMessageResponse, 'status'>] }>(
        'POST',
        pathOf(['transactions']),
        { body },
      )
      const [{ status }] = results
      if (status === 'duplicate')
        throw new Error(`The message is a duplicate, and has changed nothing. The job already has one named “${name}”.`)
      if (status === 'late')
        throw new Error(`The message is late, and has changed nothing. The wait has timed out, or the job has ended.`)
      const accepted = `The message “${name}” is accepted.`
      return awaited.includes(name) ? accepted : `${accepted} The job keeps it until its handler waits for this name.`
    },
  }
}
