// The first line of a job's page: why the job has failed or expired, or why it does not run now.

import { failureJobFilter, failureJobMissing, isFailureJobOf } from '../../../common/failure-job.ts'
import { retryRiskOf } from '../../../common/job-words.ts'
import { jobLink, jobsLink } from '../../address.ts'
import type { JobDiagnosis, JobPage, QueueResponse, ShownJob } from '../../node/answers.ts'
import { localPath } from '../../node/call.ts'
import { useLive } from '../../node/live.ts'
import { Button } from '../../parts/action.tsx'
import { Icon } from '../../parts/icon.tsx'
import { setPaused } from '../../parts/queue-changes.tsx'
import { lastErrorOf, namedWaitsOf, waitTexts } from '../../waits.ts'
import { capital, dateTime, quantity, relative } from '../../words.ts'

export function Why({ job }: { readonly job: ShownJob }) {
  const { queue, id, state, waitsFor } = job
  const isOver = state === 'done' || state === 'cancelled'
  const wait = useLive<JobDiagnosis>(isOver ? null : localPath(['jobs', queue, id, 'diagnosis'])).value
  const [what, next] = sentencesOf(job, wait) ?? []
  if (what === undefined) return null
  const risk = retryRiskOf(job)
  const tone = state === 'failed' ? 'critical' : wait?.isStuck || lastErrorOf(job) !== null ? 'warning' : 'waiting'
  return (
    <ul class="card problems" aria-label="Why">
      <li class={tone}>
        <Icon name={tone} />
        <div>
          <p class="what">{what}</p>
          <p class="next">{next}</p>
          {risk !== null && <p class="next">{risk}</p>}
          {job.hasFailureJob && <FailureJob job={job} />}
        </div>
        <div class="buttons">
          {state === 'failed' && wait?.errorKind && (
            <a class="button" href={jobsLink(queue, { state, error: wait.errorKind })}>
              See all with this error
            </a>
          )}
          {waitsFor !== null && (
            <a class="button" href={jobLink(queue, waitsFor)}>
              See the earlier job
            </a>
          )}
          {wait?.reason === 'paused' && (
            <Button kind="primary" act={() => setPaused(queue, false)}>
              Resume {queue}
            </Button>
          )}
        </div>
      </li>
    </ul>
  )
}

function FailureJob({ job }: { readonly job: ShownJob }) {
  const settings = useLive<QueueResponse>(localPath(['queues', job.queue])).value?.settings
  const target = job.settings?.onFailure ?? settings?.onFailure
  const page = useLive<JobPage>(target ? localPath(['jobs', target.queue], failureJobFilter(job)) : null).value
  if ((target ? page : settings) === undefined) return null
  const found = page?.jobs.find((candidate) => isFailureJobOf(job, candidate))
  if (found === undefined) return <p class="next">Its onFailure job was {failureJobMissing}.</p>
  return (
    <p class="next">
      Its onFailure job:{' '}
      <a href={jobLink(found.queue, found.id)}>
        {found.id} of {found.queue}
      </a>
      , {found.state}
    </p>
  )
}

type Sentences = readonly [what: string, next: string]

function sentencesOf(job: ShownJob, wait: JobDiagnosis | undefined): Sentences | null {
  if (job.state === 'failed') return failureOf(job)
  if (job.expired) return [job.error ?? '', `It was cancelled ${relative(job.at)}, and its data is gone.`]
  if (job.held && job.state !== 'running') {
    const worker = job.held.forNewerWorker ? 'a newer worker' : 'a corrected release'
    return [`Held: ${job.held.reason}`, `It uses no attempt, and continues when ${worker} runs it.`]
  }
  // The diagnosis may be older than the job, and a running job can wait only for room.
  return wait?.why && (job.state !== 'running' || wait.reason === 'no-room') ? delayOf(job, wait) : null
}

function failureOf({ at, error, attempts, failedStep }: ShownJob): Sentences {
  if (failedStep === undefined)
    return [
      error ?? '',
      `It failed ${relative(at)}, after ${quantity(attempts, 'attempt')}, and is not tried again automatically.`,
    ]
  return [
    `Failed in “${failedStep}”: ${error}`,
    `It failed ${relative(at)}, and is not tried again automatically. A retry does not repeat the finished steps.`,
  ]
}

function delayOf(job: ShownJob, { why, reason }: JobDiagnosis): Sentences {
  const { state, at, error } = job
  const last = lastErrorOf(job)
  const waits = namedWaitsOf(job)
  const texts = waitTexts(job).map((text) => `${capital(text)}.`)
  const isSuspended = waits.length > 0 && error === null && state !== 'waiting' && reason !== 'signals'
  const isMessage = isSuspended && waits[0]?.kind === 'message'
  const due = isMessage ? 'Without the message, it continues' : 'It is due'
  const next = [
    ...(isSuspended ? [] : texts),
    state === 'delayed' && `${due} ${relative(at)}, on ${dateTime(at)}.`,
    last !== null && `Its last error${last.step === undefined ? '' : `, in “${last.step}”`}: ${last.error}`,
  ]
  return [isSuspended ? texts.join(' ') : (why ?? ''), next.filter(Boolean).join(' ')]
}
