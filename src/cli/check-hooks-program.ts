// The options and the help of `check-hooks`. The checks are loaded only when the command runs.

import type { Command } from 'commander'
import type { CheckFlags } from './check-hooks/options.ts'
import type { CliEnvironment } from './environment.ts'
import { parsePort } from './input.ts'
import { examples } from './job-and-lock-program.ts'
import { printFailure } from './sidecar-call.ts'

export function addCheckHooksCommand(
  program: Command,
  environment: CliEnvironment,
  done: (exitCode: number) => void,
): void {
  program
    .command('check-hooks')
    .description(
      "call an application's hooks or listener as a node does, and say what to change; this overwrites the application's state",
    )
    .argument('<url>', 'the APP_URL of a new instance that no node delivers to')
    .option('--listener', 'the URL is the APP_WEBHOOK_URL of a listener; needs --allow-reset')
    .option(
      '--command <json>',
      'a command that changes the state; {n} becomes a rising number; can be repeated',
      (text, earlier: readonly string[] = []) => [...earlier, text],
    )
    .option('--commands <file>', 'a file with one such command per line; - is standard input')
    .option('--peer <url>', 'the hooks of a second new instance, which must reach the same state')
    .option('--secret <secret>', 'sign the requests with this secret (default: APP_SECRET or APP_SECRET_FILE)')
    .option('--no-secret', 'allow the application to accept unsigned requests')
    .option('--node-port <port>', "answer a listener's barriers here, to find one that waits for itself", parsePort)
    .option('--health <path>', 'with --node-port, also call this APP_HEALTH')
    .option('--instance <name>', 'use APP_SECRET and APP_HEADERS of the service raft-sidecar@NAME')
    .option('--allow-reset', 'run even if the application holds data, or has no position hook; the data is lost')
    .option('--timeout-ms <ms>', 'how long an answer may take', '5000')
    .option('--json', 'print one JSON document instead of lines')
    .addHelpText(
      'after',
      `
Run the instance behind the web server that you use in production. APP_SECRET and APP_HEADERS are also read from .env.
Give one command whose result depends on the state that it changes.
Give another that adds a new row, to find a restore that keeps old rows. A failed check makes the exit code 1.

Hooks get repeated and overlapping batches, large bodies and odd JSON, and must take and restore snapshots.
The text fields of your first 50 commands also get texts that databases refuse, such as \\u0000. Their integers get 64 bits.
Equal SQLite databases can differ in their bytes, so only results and digests can check the restore of such a file.

A listener gets thousands of commands, with odd JSON and texts, bytes, repeats and a gap.
It also gets a body of 2 MiB, indexes of 16 digits, and wrong signatures. If it saves its position, its 409 is checked.
It must survive a probe. Without a position, several processes behind one port go unnoticed.
Empty its database before each run: the checks stop if the first answer is a 409 with a position above 0.`,
    )
    .addHelpText(
      'after',
      examples(
        `check-hooks http://127.0.0.1:8080/raft --command '{"add":{n}}'`,
        `check-hooks --listener http://127.0.0.1:8080/raft/commands --allow-reset --command '{"drop":"user/{n}"}'`,
      ),
    )
    .action(async (url: string, flags: CheckFlags) => {
      const { checkHooks } = await import('./check-hooks/check-hooks.ts')
      done(await checkHooks(url, flags, environment).catch((error) => printFailure(environment, flags, error)))
    })
}
