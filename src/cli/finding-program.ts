// The options and the help of the commands that find jobs, follow them, and repair them.

import { Option } from 'commander'
import { cancelUndoesNothing } from '../common/job-words.ts'
import { withFilters } from './commands/job-filters.ts'
import type { AllOptions } from './commands/job-lists.ts'
import { shownStates } from './commands/queues.ts'
import type { CliEnvironment } from './environment.ts'
import { parseCount, parseName } from './input.ts'
import { type Builders, examples } from './job-and-lock-program.ts'
import { lazy } from './lazy.ts'

const { cancel, followJobs, listJobs, retry, runNow } = lazy(() => import('./commands/job-lists.ts'))

/** Declares the commands that list, follow and repair jobs, such as `jobs` and `retry`. */
export function addFindingCommands({ command, timed, call }: Builders, { confirm, stderr }: CliEnvironment): void {
  /** Declares a command that changes one job, or all jobs that match its filters. */
  const repairing = (name: string, description: string) =>
    withFilters(timed(name, description, 30))
      .argument('<queue>', 'name of the queue', parseName)
      .argument('[id]', 'id of the job', parseName)

  withFilters(timed('jobs', 'show, search or count the jobs of a queue', 30))
    .argument('<queue>', 'name of the queue', parseName)
    .addOption(new Option('--state <state>', 'only jobs in this state').choices(shownStates))
    .addOption(new Option('--order <order>', 'sort by time instead of by state').choices(['oldest', 'newest']))
    .option('--limit <count>', 'at most this many jobs', parseCount)
    .addOption(new Option('--count', 'print only their number').conflicts(['order', 'limit']))
    .addHelpText(
      'after',
      examples(
        'jobs mails --state failed --from 2h',
        'jobs mails --search user@example.com --order newest --limit 10',
        'jobs mails --group customer-7 --count',
        'jobs orders --held',
      ),
    )
    .action(call(listJobs))

  repairing('retry', 'give failed jobs all their attempts again, or end the backoff of delayed jobs and their steps')
    .option('--all', 'all failed jobs of the queue, and all that wait for a retry')
    .addOption(new Option('--state <state>', 'only jobs in this state').choices(['failed', 'delayed']))
    .addHelpText(
      'after',
      '\nA retry does not undo what onFailure or a parent has done about the failure, such as a refund.\n' +
        'In a terminal, the retry of such a job asks first. A script that retries many jobs\nmust then add --no-retry-risk or --retry-risk.',
    )
    .addHelpText('after', examples('retry mails welcome-7', 'retry mails --all', 'retry mails --search ETIMEDOUT'))
    .action(
      call((client, queue: string, id: string | undefined, options: AllOptions) =>
        retry(client, queue, id, { ...options, confirm, stderr }),
      ),
    )

  repairing(
    'run-now',
    'make delayed jobs due now; this ends the earliest wait of a workflow, and a wait for a message times out',
  )
    .option('--all', 'all delayed jobs of the queue')
    .addHelpText(
      'after',
      '\nIn a terminal, a change of many jobs asks first if some of them wait for a message.\n' +
        'In a script, it continues, and prints their number.',
    )
    .addHelpText(
      'after',
      examples(
        'run-now mails welcome-7',
        'run-now mails --group customer-7',
        'run-now orders --all --no-waits-for-message',
      ),
    )
    .action(
      call((client, queue: string, id: string | undefined, options: AllOptions) =>
        runNow(client, queue, id, { ...options, confirm }),
      ),
    )

  repairing('cancel', 'cancel jobs, or delete those that have ended')
    .addOption(
      new Option(
        '--state <state>',
        'only jobs in this state, instead of all unfinished jobs; `--state done` alone also frees the ids of ended jobs',
      ).choices(shownStates),
    )
    .addHelpText(
      'after',
      `\n${cancelUndoesNothing}\n` +
        'In a terminal, it asks first if a job runs, or has begun steps and is not done. In a script, it warns.',
    )
    .addHelpText(
      'after',
      examples('cancel mails welcome-7', 'cancel mails --state waiting', 'cancel mails --group customer-7'),
    )
    .action(
      call((client, queue: string, id: string | undefined, options: AllOptions) =>
        cancel(client, queue, id, { ...options, confirm, stderr }),
      ),
    )

  command('follow', 'print the events of a queue until you interrupt it, or those of one job until it has ended')
    .argument('<queue>', 'name of the queue', parseName)
    .argument('[id]', 'id of the job', parseName)
    .addHelpText('after', examples('follow mails', 'follow videos upload-7'))
    .action(call(followJobs, true))
}
