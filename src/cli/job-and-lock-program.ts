// The options and the help of the commands for jobs, locks and schedules.

import { type Command, Option } from 'commander'
import { optionRows } from '../common/job-options.ts'
import type { Client } from '../js/client/client.ts'
import type { TimeoutOption } from './commands/commands.ts'
import type { EnqueueOptions } from './commands/enqueue.ts'
import { scheduleRows, timeHelp, withJobFlags } from './commands/job-options.ts'
import type { EditOptions } from './commands/job-record.ts'
import { withSettings } from './commands/queue-settings.ts'
import type { WorkFlags } from './commands/work.ts'
import type { CliEnvironment } from './environment.ts'
import { parseDurationMs, parseName, parsePriority, parseSlots, parseUrl } from './input.ts'
import { lazy } from './lazy.ts'
import type { OutputOptions, Printout } from './sidecar-call.ts'

const { enqueue } = lazy(() => import('./commands/enqueue.ts'))
const { editJob, showJob } = lazy(() => import('./commands/job-record.ts'))
const { listLocks, listSessions, runLocked, unlock } = lazy(() => import('./commands/locks.ts'))
const { deleteQueue, listQueues, showQueue } = lazy(() => import('./commands/queues.ts'))
const { changeSchedule, listSchedules, unschedule } = lazy(() => import('./commands/schedules.ts'))
const { sendToJob } = lazy(() => import('./commands/send.ts'))
const { work } = lazy(() => import('./commands/work.ts'))

/** How program.ts declares a command that calls the sidecar. */
export interface Builders {
  command(usage: string, description: string): Command
  /** Declares a command that calls the sidecar and has the option --timeout. */
  timed(usage: string, description: string, seconds?: number): Command
  call<Given extends unknown[]>(
    work: (client: Client, ...given: Given) => Printout,
    survivesRestarts?: boolean,
  ): (...given: unknown[]) => Promise<void>
}

const dashesHint = '(--help lists the options; put -- before the program, so that it gets its own options)'

const programHelp = `The program and its children end before their lock or job is freed, even if this
command gets SIGKILL. A small shell process, the guard, sees to that, unless it is
killed too. It cannot end a daemon that calls setsid, a process of another user,
or a container. On macOS, it also misses a child that has left the program's
process group, if the parent of that child has already exited.
Children that outlive the program get SIGTERM after 1 second, and SIGKILL after 5.
The program cannot open /dev/tty to ask for a password, and Ctrl-Z is ignored.
It starts through /bin/sh, which may drop variables with names such as a.b.`

/** Formats command lines as the section "Examples" of a help text. */
export function examples(...lines: readonly string[]): string {
  return `\nExamples:\n${lines.map((line) => `  raft-sidecar ${line}`).join('\n')}`
}

/** Declares the commands that add, process, show and edit jobs, and those that manage queues. */
export function addJobCommands({ command, timed, call }: Builders, environment: CliEnvironment): void {
  withJobFlags(timed('enqueue', 'add a job to a queue, or many, and print the id of each', 30), optionRows)
    .argument('<queue>', 'name of the queue', parseName)
    .argument('[data]', 'a JSON value; any other text is a string; - is standard input')
    .addOption(
      new Option(
        '--lines <path>',
        'add one job for each non-empty line of this file, after checking all lines; - is standard input',
      ).conflicts(['id', 'wait']),
    )
    .option('--wait', 'wait until the job has ended, and print its result; exit code 10 if it failed or was cancelled')
    .addHelpText(
      'after',
      examples(
        `enqueue mails '{"to":"user@example.com"}' --delay 10m --group customer-7`,
        'enqueue thumbnails photo.jpg --wait',
        'enqueue pages 7 --unique index/7 --replace --delay 5s --max-delay 1m',
        'enqueue mails --lines mails.ndjson',
      ),
    )
    .action(
      call(
        (client, queue: string, data: string | undefined, options: EnqueueOptions) =>
          enqueue(client, queue, data, options, environment),
        true,
      ),
    )

  command('work', 'run a program, or call a URL, for each job of a queue, until you interrupt it')
    .usage('[options] <queue> (-- <program...> | --post <url>)')
    .argument('<queue>', 'name of the queue', parseName)
    .argument('[program...]', 'the program and its arguments')
    .option('--slots <count>', 'number of jobs at a time', parseSlots, 1)
    .option('--post <url>', 'send the data of each job to this URL', parseUrl)
    .addOption(new Option('--raw', 'give data that is a string to the program without its quotes').conflicts('post'))
    .option('--truncate', 'save only the first 128 KiB of the output as the result')
    .addOption(
      new Option('--grace <duration>', 'after SIGTERM or Ctrl-C, how long running jobs get to finish')
        .argParser(parseDurationMs)
        .default(25_000, '25s'),
    )
    .showHelpAfterError(dashesHint)
    .addHelpText(
      'after',
      `
The program gets the data as one line of JSON on standard input, and the variables
RAFT_JOB_ID, _QUEUE, _NAME, _ATTEMPT, _GROUP and _TOKEN.
Exit code 0 finishes the job, and standard output is its result. Any other code
fails the attempt, and the end of standard error is its error. File descriptor 3
takes reports. After a snooze, the job runs again later, and no attempt is spent:
  echo progress 50 >&3
  echo snooze 10m >&3; exit 0
Any other line there fails the attempt. If the result exceeds the node's
MAX_COMMAND_BYTES, the job fails without a retry.
If the job is cancelled or times out, the program gets SIGTERM, and SIGKILL a
second later. If the program cannot start, this command exits, and no job loses
an attempt.

${programHelp}

The URL gets the data as a JSON body, and headers such as raft-job-id. A status of
2xx finishes the job, and the body is its result. Any other status fails the
attempt, and Retry-After sets the pause before the next one. The answer may have
the headers raft-job-snooze and raft-job-progress; a 102 or 103 may have the latter.
The job's headers are percent-encoded, and Retry-After counts up to 7 days. If the
job is cancelled or times out, the connection is closed.
${examples(
  'work mails --slots 4 -- ./send-mail.sh',
  `work archives --raw -- sh -c 'read -r file && gzip -- "$file"'`,
  'work mails --post http://127.0.0.1:8080/mail',
)}`,
    )
    .action(
      call(
        (client, queue: string, program: string[], options: WorkFlags) =>
          work(client, queue, program, options, environment),
        true,
      ),
    )

  timed('send', 'send a message to a job, whose handler gets it from waitFor', 30)
    .argument('<queue>', 'name of the queue', parseName)
    .argument('<id>', 'id of the job', parseName)
    .argument('<name>', 'name of the message', parseName)
    .argument('[value]', 'a JSON value; any other text is a string; - is standard input (default: null)')
    .addHelpText(
      'after',
      `
The first message of a name counts. The command prints accepted, duplicate or late.
A message is late when its wait has timed out, or the job is done or cancelled.
The exit code is then 1.
${examples(`send orders order-7 paid '{"cents":990}'`, 'send orders order-7 paid - < payment.json')}`,
    )
    .action(
      call(
        (client, queue: string, id: string, name: string, text: string | undefined, options: TimeoutOption) =>
          sendToJob(client, { queue, id, name, text }, options, environment),
        true,
      ),
    )

  timed('queues', 'show all queues, with their numbers of jobs and workers').action(call(listQueues))

  withSettings(timed('queue', 'show a queue, change its settings, or pause it'))
    .argument('<name>', 'name of the queue', parseName)
    .option('--pause', 'start no more jobs; running jobs continue')
    .addOption(new Option('--resume', 'start jobs again').conflicts('pause'))
    .addHelpText('after', examples('queue mails --attempts 3 --rate 100/1m', 'queue mails --pause'))
    .action(call(showQueue))

  timed('delete-queue', 'delete a queue, with all its jobs and its settings', 30)
    .argument('<name>', 'name of the queue', parseName)
    .option('--confirm <name>', 'the name again; without it, the command only says what would be lost')
    .addHelpText('after', examples('delete-queue mails --confirm mails'))
    .action(
      call((client, name: string, options: Parameters<typeof deleteQueue>[2] & OutputOptions) =>
        deleteQueue(client, name, options, { ...options, confirm: environment.confirm, stderr: environment.stderr }),
      ),
    )

  timed('job', 'show one job, with its data, progress, steps, waits, messages and result, and each attempt')
    .argument('<queue>', 'name of the queue', parseName)
    .argument('<id>', 'id of the job', parseName)
    .option('--children', 'list its children instead')
    .action(call(showJob))

  timed('edit', 'change the data, the priority or the due time of a job that is not running', 30)
    .argument('<queue>', 'name of the queue', parseName)
    .argument('<id>', 'id of the job', parseName)
    .option('--data <data>', 'new data for the job')
    .option('--keep-steps', 'with --data: keep the saved steps, the waits and the children')
    .option('--no-keep-steps', 'with --data: run the finished steps again, and cancel the children')
    .option('--priority <number>', 'jobs with a higher number start first', parsePriority)
    .option('--delay <duration>', 'start after this time; 0s is now; a workflow moves only its earliest wait')
    .addOption(new Option('--at <time>', `start at this time, ${timeHelp}`).conflicts('delay'))
    .addHelpText(
      'after',
      '\nFor a workflow that has begun, --data needs --keep-steps or --no-keep-steps. A terminal asks instead.',
    )
    .addHelpText(
      'after',
      examples(`edit mails welcome-7 --data '{"to":"new@example.com"}'`, 'edit mails welcome-7 --delay 0s'),
    )
    .action(
      call((client, queue: string, id: string, options: EditOptions) =>
        editJob(client, queue, id, options, environment),
      ),
    )
}

export function addScheduleCommands({ timed, call }: Builders): void {
  const jobFlags = scheduleRows.map(({ publicName }) => publicName)
  const definition = ['cron', 'timezone', 'every', 'at', 'missed', 'queue', 'data', 'propose', ...jobFlags]
  withJobFlags(timed('schedule', 'add a job, or propose a command, once for each due time'), scheduleRows)
    .argument('<name>', 'name of the schedule; a new definition replaces the old one', parseName)
    .option('--cron <fields>', 'minute, hour, day, month and weekday, in quotes; seconds may come first')
    .addOption(new Option('--timezone <zone>', 'time zone of --cron (default: UTC)').conflicts(['every', 'at']))
    .addOption(new Option('--every <duration>', 'an interval, such as 5m').conflicts('cron'))
    .addOption(new Option('--at <time>', `a single time, ${timeHelp}`).conflicts(['cron', 'every']))
    .addOption(
      new Option('--missed <rule>', 'what to do with runs over 60 s late')
        .choices(['run-once', 'skip'])
        .default('run-once'),
    )
    .option('--queue <name>', 'add a job to this queue')
    .option('--data <data>', 'data of the job: a JSON value; any other text is a string (default: null)')
    .addOption(
      new Option('--propose <json>', 'propose this command to the application').conflicts([
        'queue',
        'data',
        ...jobFlags,
      ]),
    )
    .addOption(new Option('--pause', 'run no due time until --resume, even if it is set again').conflicts(definition))
    .addOption(
      new Option('--resume', 'end a pause; missed runs follow the rule of the schedule').conflicts([
        ...definition,
        'pause',
      ]),
    )
    .addHelpText(
      'after',
      examples(
        `schedule clean-up --cron '0 3 * * *' --timezone Europe/Berlin --queue chores --data clean-up`,
        `schedule tick --every 10s --propose '{"type":"tick"}'`,
        'schedule clean-up --pause',
      ),
    )
    .action(call(changeSchedule))

  timed('schedules', 'show all schedules, with their next and last due times').action(call(listSchedules))

  timed('unschedule', 'delete a schedule; the jobs that it has added stay')
    .argument('<name>', 'name of the schedule', parseName)
    .action(call(unschedule))
}

export function addLockCommands({ command, timed, call }: Builders): void {
  command('lock', 'wait for a lock of the cluster, and hold it while a program runs')
    .usage('[options] <name> -- <program...>')
    .argument('<name>', 'name of the lock', parseName)
    .argument('<program...>', 'the program and its arguments')
    .option(
      '--wait <duration>',
      'exit with code 8 if the lock is not free within this time, such as 0s or 5m (default: wait indefinitely)',
      parseDurationMs,
    )
    .showHelpAfterError(dashesHint)
    .addHelpText(
      'after',
      `
The program gets the standard streams, signals, and the variables RAFT_LOCK and
RAFT_FENCING_TOKEN. Its exit code is that of this command. When the lock is lost,
the program and its children get SIGTERM, and SIGKILL 0.2 seconds later. The
exit code is then 9.

${programHelp}
${examples('lock migrations -- ./migrate.sh', 'lock nightly --wait 0s -- ./report.sh --full')}`,
    )
    .action(call(runLocked, true))

  timed('locks', 'show the locks that are held, with their holders')
    .argument('[prefix]', 'only names that begin with this')
    .action(call(listLocks))

  timed('unlock', 'take a lock from its holder, which must stop its work')
    .argument('<name>', 'name of the lock', parseName)
    .action(call(unlock))

  timed('sessions', 'show the processes that use locks or take jobs').action(call(listSessions))
}
