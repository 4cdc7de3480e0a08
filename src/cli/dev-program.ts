// The options and the help of `dev`. The command itself is loaded only when it runs.

import { type Command, Option } from 'commander'
import { messageOf } from '../server/base/errors.ts'
import type { DevOptions } from './dev/plan.ts'
import type { CliEnvironment } from './environment.ts'
import { usageError } from './failure.ts'
import { parseHooksPath, parseKillMs, parseNodes, parsePort, parseWebhookTarget } from './input.ts'
import { examples } from './job-and-lock-program.ts'
import { printFailure } from './sidecar-call.ts'

export function addDevCommand(program: Command, environment: CliEnvironment, done: (exitCode: number) => void): void {
  program
    .command('dev')
    .description('run nodes on this machine without any setting, and a copy of your application beside each')
    .usage('[options] [-- <program...>]')
    .argument('[program...]', 'the application and its arguments')
    .option('--nodes <count>', 'number of nodes, 1 to 9', parseNodes, 1)
    .option('--port <port>', 'port of the first node; the others count up, and 0 picks free ports', parsePort, 4001)
    .option('--data <directory>', 'keep the data here between runs (default: it is deleted at the end)')
    .addOption(
      new Option('--kill [every]', 'kill the leader after each such pause, and start it again')
        .argParser(parseKillMs)
        .preset('15s'),
    )
    .option(
      '--app-port <port>',
      'PORT of the first copy; the others count up (default: free ones from 3000)',
      parsePort,
    )
    .option(
      '--hooks [path]',
      'send webhooks to a second port of each copy, below RAFT_APP_URL; a path such as /raft uses PORT instead',
      unquoted('--hooks', parseHooksPath),
    )
    .addOption(
      new Option(
        '--webhook <path>',
        'post every command to a listener: a path on PORT of each copy, or one URL for all nodes',
      )
        .argParser(unquoted('--webhook', parseWebhookTarget))
        .conflicts('hooks'),
    )
    .option('--probe', 'always probe the listener, as APP_WEBHOOK_PROBE=true does')
    .option('--verbose', 'show every line of the nodes, not only leaders and problems')
    .option(
      '--json',
      'print only {"url":…,"urls":[…],"secret":…} when ready, and end when a piped standard input closes',
    )
    .showHelpAfterError('Put -- before the program, so that its options are not taken for those of dev.')
    .addHelpText(
      'after',
      `
Each copy gets RAFT_SIDECAR_URL, RAFT_NODE and PORT, with --hooks RAFT_APP_URL, and with --hooks or --webhook APP_SECRET.
Without a program, --hooks alone sends webhooks to port 8080, or to --app-port.
With a URL as --webhook, the program runs only once, with the URL's port as PORT and all nodes in RAFT_SIDECAR_URL.
With a URL or without a program, the nodes sign with the APP_SECRET in your environment or .env.
If your application needs a new secret, dev prints it, and keeps it in --data.
Ctrl-C sends each copy SIGTERM, and gives it 30 seconds to exit.
From a script, signal the whole process group, because npx may not pass the signal on.
A copy that exits is not restarted, and dev ends when the last copy has exited.
With --kill, a killed node starts again after three seconds.
After an upgrade of a state machine, its earlier version cannot use the folder of --data, so copy the folder first.
${examples('dev', 'dev --data .raft -- npm start', 'dev --nodes 3 --kill -- node app.js', 'dev --nodes 3 --webhook /commands -- node listener.js', 'dev --nodes 3 --webhook http://127.0.0.1:8787/commands', 'dev --nodes 3 --hooks -- node machine.js')}`,
    )
    .action(async (application: string[], options: DevOptions) => {
      const { dev } = await import('./dev/dev.ts')
      done(await dev(application, options, environment).catch((error) => printFailure(environment, options, error)))
    })
}

/** The parser of the command line would quote a refused value, which may hold a key or a password. */
function unquoted(flag: string, parse: (text: string) => string): (text: string) => string {
  return (text) => {
    try {
      return parse(text)
    } catch (error) {
      throw usageError(`Cannot use the value of ${flag}. ${messageOf(error)}`)
    }
  }
}
