// The options that say which jobs a command means.

import { type Command, Option } from 'commander'
import type { JobFilter } from '../../js/client/client.ts'
import { given, parseDurationMs, parseName } from '../input.ts'

/** Adds the options that filter jobs, such as --name and --group, to a command. */
export function withFilters(command: Command): Command {
  const option = (flags: string, help: string, parse = parseName) => new Option(flags, help).argParser(parse)
  return command
    .addOption(option('--name <name>', 'only jobs with this name'))
    .addOption(option('--group <name>', 'only jobs of this group'))
    .addOption(option('--unique <key>', 'only jobs with this unique key'))
    .addOption(option('--search <text>', 'only jobs with this text in their data, result or error'))
    .option('--waits-for-message', 'only jobs that wait for a message')
    .option('--no-waits-for-message', 'leave out the jobs that wait for a message')
    .option('--has-failure-job', 'only failed jobs for which onFailure has added a job')
    .option('--no-has-failure-job', 'leave out the failed jobs for which onFailure has added a job')
    .option('--retry-risk', 'only jobs whose work is done, or whose failure may have been compensated')
    .option('--no-retry-risk', 'leave out such jobs')
    .option('--held', 'only held jobs')
    .addOption(option('--from <time>', 'only jobs that got their state, or are due, at this time or later', parseTime))
    .addOption(
      option(
        '--to <time>',
        'only those before this time, such as 2027-01-31T03:00Z, or 2h for two hours ago',
        parseTime,
      ),
    )
}

/** Picks from a command's options the job filters that the user has set. */
export function givenFilter(options: JobFilter): JobFilter {
  const { state, name, group, unique, search, from, to, waitsForMessage, hasFailureJob, retryRisk, held } = options
  return given({ state, name, group, unique, search, from, to, waitsForMessage, hasFailureJob, retryRisk, held })
}

/**
 * Parses --from or --to. A duration such as `2h` becomes the time that long ago. Other text is left for the sidecar to
 * check.
 */
function parseTime(text: string): string {
  if (!/^[\d.]+ ?(ms|s|m|h|d)/.test(parseName(text))) return text
  return new Date(Date.now() - parseDurationMs(text)).toISOString()
}
