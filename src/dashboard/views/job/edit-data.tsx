// The question that gives a job new data. Finished steps stay unless the person chooses otherwise, because a step that
// runs again may charge a card again.

import { hasBegunWork, startOverCaution } from '../../../common/begun-work.ts'
import { retryRiskOf } from '../../../common/job-words.ts'
import { prefixes } from '../../../common/workflow.ts'
import type { ShownJob, TimelineItem, TransactionResponse } from '../../node/answers.ts'
import { call, keepsDigits, pathOf } from '../../node/call.ts'
import type { Question } from '../../parts/action.tsx'
import { RiskChoice, refuseNewRisks } from '../../parts/job-changes.tsx'
import { withTypedJson } from './typed-json.ts'

/** Returns the dialog that edits a job's data. Saving also retries the job if it has failed. */
export function editData(job: ShownJob): Question {
  const { queue, id, state, version, data } = job
  const text = JSON.stringify(data, null, 2)
  if (!keepsDigits && /\d{16}|\de\+/.test(text))
    throw new Error('This browser would round the large numbers of this job: update it, or run `raft-sidecar edit`.')
  const isRetried = state === 'failed'
  const hasSteps = job.timeline !== undefined || job.openChildren !== undefined || hasBegunWork(job)
  const risk = retryRiskOf(job)
  return {
    title: isRetried ? 'Edit the data and retry' : 'Edit the data',
    agree: isRetried ? 'Save and retry' : 'Save',
    isDangerous: risk !== null,
    body: (
      <>
        {risk !== null && <RiskChoice risk={risk} count={1} isRequired />}
        <label class="field">
          Data, as JSON
          <textarea name="data" rows={hasSteps ? 9 : 14} spellcheck={false} defaultValue={text} />
        </label>
        {hasSteps && <StepChoice job={job} />}
      </>
    ),
    async run(fields) {
      const keepsSteps = fields.get('steps') === 'keep'
      const update = {
        updateJob: id,
        queue,
        ...(isRetried && { retry: true }),
        ...(hasSteps && { keepSteps: keepsSteps }),
      }
      const change = withTypedJson(update, 'data', String(fields.get('data')))
      const body = `{"if":[${JSON.stringify({ job: id, queue, version })}],"then":[${change}]}`
      if (isRetried) await refuseNewRisks([job])
      const { succeeded } = await call<TransactionResponse>('POST', pathOf(['transactions']), { body })
      if (!succeeded)
        throw new Error('The job has changed meanwhile, so nothing was saved. Go back, and look at it again.')
      const saved = isRetried ? 'The data is saved, and the job is tried again.' : 'The data is saved.'
      return hasSteps ? `${saved} ${keepsSteps ? 'Its finished steps are kept.' : 'It starts over.'}` : saved
    },
  }
}

function StepChoice({ job }: { readonly job: ShownJob }) {
  const { timeline = [], messages = [], openChildren } = job
  const work = timeline.filter(({ kind }) => kind === 'step' || kind === 'children')
  const waits = timeline.filter(({ kind }) => kind === 'sleep' || kind === 'message')
  const again = work.filter((item) => runsAgain(job, item))
  const kept = work.filter((item) => item.state !== 'waiting' && !again.includes(item))
  return (
    <fieldset class="choices">
      <legend class="unseen">What happens to the steps</legend>
      <div>
        <label>
          <input type="radio" name="steps" value="keep" defaultChecked /> Keep the finished steps
        </label>
        <Names title="Runs again, with the new data" items={again.filter(({ kind }) => kind === 'step')} />
        <Names
          title="Only the failed children run again, with their old data"
          items={again.filter(({ kind }) => kind === 'children')}
        />
        <Names title="Does not run again" items={kept} />
        <Names title="Keeps waiting" items={timeline.filter(({ state }) => state === 'waiting')} />
      </div>
      <div class="critical">
        <label>
          <input type="radio" name="steps" value="clear" /> Start over
        </label>
        <Names title="Runs again, with all its effects" items={work} />
        <Names
          title="Waits from the beginning"
          items={waits.filter(({ name }) => !messages.some((sent) => sent.name === name))}
        />
        <Names title="Messages that stay" items={messages} />
        {Boolean(openChildren) && <p>Its open children are cancelled.</p>}
        {hasBegunWork(job) && <p>{startOverCaution}</p>}
      </div>
    </fieldset>
  )
}

/**
 * Whether this step runs again if the finished steps are kept. A step with a saved failure does not if later steps have
 * begun, because they rely on that failure.
 */
function runsAgain({ state, failedStep, timeline = [], meta }: ShownJob, item: TimelineItem): boolean {
  if (item.state === 'retrying') return true
  if (item.state !== 'failed' || state !== 'failed' || item.name !== failedStep) return false
  const isSaved = prefixes.failure + item.name in Object(meta)
  return !isSaved || !timeline.some(({ startedAt }) => (startedAt ?? '') > (item.endedAt ?? ''))
}

function Names({ title, items }: { readonly title: string; readonly items: readonly { readonly name: string }[] }) {
  if (items.length === 0) return null
  return (
    <p tabIndex={items.length > 10 ? 0 : undefined}>
      {title}: <b>{items.map(({ name }) => name).join(', ')}</b>
    </p>
  )
}
