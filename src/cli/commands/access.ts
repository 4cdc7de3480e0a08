// Commands for tokens: make one, check a file of them, and ask the sidecar about the own one.

import { Argument, type Command, InvalidArgumentError } from 'commander'
import type { Client } from '../../js/client/client.ts'
import { roles, type TokenRole } from '../../server/config/roles.ts'
import { newTokenLine, readTokens, whyNoName } from '../../server/config/tokens.ts'
import type { CliEnvironment } from '../environment.ts'
import { type OutputOptions, type Printed, runHere } from '../sidecar-call.ts'
import { columns } from '../terminal.ts'

export async function showCaller(client: Client): Promise<Printed> {
  const caller = await client.caller()
  return { json: caller, text: `${caller.name} ${caller.role}` }
}

/** `done` gets the exit code. */
export function addTokenCommands(program: Command, environment: CliEnvironment, done: (code: number) => void): void {
  program
    .command('token')
    .description('print a line with a new token for API_TOKENS_FILE')
    .argument('<name>', 'the person or program that gets the token', parseName)
    .addArgument(new Argument('<role>', 'what the token may do').choices(roles))
    .action(async (name: string, role: TokenRole) => {
      environment.makeOutputPrivate()
      done(await runHere(environment, {}, async () => ({ text: newTokenLine(name, role) })))
    })

  program
    .command('tokens')
    .description('check a file for API_TOKENS_FILE, and list its names and roles')
    .argument('<file>')
    .option('--json', 'print JSON')
    .action(async (file: string, options: OutputOptions) => done(await runHere(environment, options, () => list(file))))
}

async function list(file: string): Promise<Printed> {
  const json = readTokens(file).map(({ name, role }) => ({ name, role }))
  return { json, text: columns(json.map(({ name, role }) => [name, role])).join('\n') }
}

function parseName(name: string): string {
  const why = whyNoName(name)
  if (why !== null) throw new InvalidArgumentError(`Give another one: ${why}.`)
  return name
}
