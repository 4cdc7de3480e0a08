// docs/reference/commands.md: what `--help` says about each command, and the exit codes.

import type { Command, Option } from 'commander'
import type { CliEnvironment } from '../../src/cli/environment.ts'
import { cliExitCodes, exitCodeHelp } from '../../src/cli/exit-codes.ts'
import { createProgram } from '../../src/cli/program.ts'
import { exitCodes } from '../../src/server/base/errors.ts'
import { code, page, sentence, table, textBlock, withCode } from './markdown.ts'

export function commandsPage(): string {
  // No command runs, so the program needs nothing else from its environment.
  const program = createProgram({ version: '0' } as CliEnvironment, () => {})
  const commands = program.commands.flatMap((command) => (command.commands.length > 0 ? command.commands : [command]))
  const groups = [...new Set(commands.map(groupOf))]
  const inGroup = (group: string) => commands.filter((command) => groupOf(command) === group)
  const common = commonOptions(commands)
  return page(
    'Commands',
    'the help texts in `src/cli/`',
    '`raft-sidecar COMMAND --help` prints the same help in your terminal. For scripts as workers or under a lock, see [the guide](../clients/command-line.md).',
    groups.map((group) => `- **${group}:** ${inGroup(group).map(link).join(', ')}`).join('\n'),
    '## Common options',
    'Every command that calls a [node](../concepts.md#node) takes these options. Its usage shows them as `[common options]`.',
    table(
      ['Option', 'Meaning'],
      common.map((option) => optionRow(program, option)),
    ),
    ...groups.flatMap((group) => [`## ${group}`, ...inGroup(group).flatMap((command) => section(command, common))]),
    '## Exit codes',
    ...exitCodeBlocks(),
  )
}

function nameOf(command: Command): string {
  return command.parent?.parent ? `${command.parent.name()} ${command.name()}` : command.name()
}

function groupOf(command: Command): string {
  return (command.parent?.parent ? command.parent : command).helpGroup().replace(/:$/, '')
}

function link(command: Command): string {
  return `[${code(nameOf(command))}](#raft-sidecar-${nameOf(command).replace(' ', '-')})`
}

/** The options that all commands with --api share. */
function commonOptions(commands: readonly Command[]): readonly Option[] {
  const callers = commands.filter(({ options }) => options.some(({ long }) => long === '--api'))
  return callers[0]?.options.filter((option) => callers.every(({ options }) => has(options, option))) ?? []
}

function has(options: readonly Option[], { flags, description }: Option): boolean {
  return options.some((option) => option.flags === flags && option.description === description)
}

function section(command: Command, common: readonly Option[]): readonly string[] {
  const hasCommon = common.every((option) => has(command.options, option))
  const options = command.options.filter((option) => !hasCommon || !has(common, option))
  const placeholders = `${hasCommon ? '[common options] ' : ''}${options.length > 0 ? '[options] ' : ''}`
  const usage = `raft-sidecar ${nameOf(command)} ${command.usage().replace(/^\[options\] ?/, placeholders)}`
  const described = command.registeredArguments.filter(({ description }) => description !== '')
  const rows = [
    ...described.map((argument) => [
      code(argument.name()),
      withCode(sentence(command.createHelp().argumentDescription(argument))),
    ]),
    ...options.map((option) => optionRow(command, option)),
  ]
  const more = textAfterHelp(command)
  return [
    `### raft-sidecar ${nameOf(command)}`,
    withCode(sentence(command.description())),
    textBlock(usage.trim()),
    rows.length > 0 ? table(['Argument or option', 'Meaning'], rows) : '',
    more === '' ? '' : textBlock(more),
  ]
}

function optionRow(command: Command, option: Option): readonly string[] {
  return [code(option.flags), withCode(sentence(command.createHelp().optionDescription(option)))]
}

/** Commander keeps the text of `addHelpText` only in a listener. */
function textAfterHelp(command: Command): string {
  let text = ''
  command.configureHelp({ formatHelp: () => '' })
  command.configureOutput({
    writeOut: (part) => {
      text += part
    },
  })
  command.outputHelp()
  return text.trim()
}

function exitCodeBlocks(): readonly string[] {
  const [, ...lines] = exitCodeHelp
    .trim()
    .replace(/\n {3,}/g, ' ')
    .split('\n')
  const rows = lines.flatMap((line) => {
    const [, exitCode, meaning] = /^ {2}(\d+) +(.+)$/.exec(line) ?? []
    return exitCode === undefined || meaning === undefined ? [] : [[exitCode, withCode(sentence(meaning))]]
  })
  for (const exitCode of Object.values({ ...cliExitCodes, ...exitCodes })) {
    if (!rows.some(([listed]) => listed === String(exitCode)))
      throw new Error(`The exit code ${exitCode} has no description. Add it to exitCodeHelp in src/cli/exit-codes.ts.`)
  }
  return [table(['Code', 'Meaning'], rows), ...lines.filter((line) => !line.startsWith(' '))]
}
