// The man pages. They hold what `--help` prints, so they never differ from it.

import type { Command } from 'commander'
import { version } from '../../src/common/package.ts'

export function programPage(program: Command, date: string): string {
  const withSubcommands = (command: Command): readonly Command[] => [
    command,
    ...command.commands.flatMap(withSubcommands),
  ]
  const commands = program.commands.flatMap(withSubcommands)
  return page({ name: 'raft-sidecar', summary: 'run a Raft node beside an application, or talk to one', date }, [
    asPrinted(helpOf(program)),
    '.SH COMMANDS',
    ...commands.flatMap((command) => [`.SS ${escaped(nameOf(command))}`, asPrinted(helpOf(command))]),
    '.SH SEE ALSO',
    '.BR raft\\-sidecar\\-install (1)',
  ])
}

export function installerPage(help: string, date: string): string {
  return page({ name: 'raft-sidecar-install', summary: 'make raft-sidecar a service of systemd', date }, [
    asPrinted(help),
    '.SH SEE ALSO',
    '.BR raft\\-sidecar (1)',
  ])
}

function page({ name, summary, date }: Record<'name' | 'summary' | 'date', string>, body: readonly string[]): string {
  const title = `.TH ${name.toUpperCase()} 1 ${date} "raft-sidecar ${version}"`
  return [title, '.SH NAME', `${escaped(name)} \\- ${summary}`, '.SH DESCRIPTION', ...body, ''].join('\n')
}

function nameOf(command: Command): string {
  return command.parent === null ? command.name() : `${nameOf(command.parent)} ${command.name()}`
}

/** Unlike `helpInformation`, this includes the examples. The terminal of the build must not change the text. */
function helpOf(command: Command): string {
  let text = ''
  command.configureOutput({
    writeOut: (part) => {
      text += part
    },
    // `man` indents each line by seven columns.
    getOutHelpWidth: () => 72,
    getOutHasColors: () => false,
  })
  command.outputHelp()
  return text
}

function asPrinted(text: string): string {
  return `.nf\n${escaped(text.trim())}\n.fi`
}

/** Without this, roff prints typographic dashes and quotes, and takes a line that begins with a dot as a request. */
function escaped(text: string): string {
  const names: Readonly<Record<string, string>> = { '\\': '\\e', '-': '\\-', "'": '\\(aq', '`': '\\(ga' }
  return text.replace(/[\\'`-]/g, (character) => String(names[character])).replace(/^\./gm, '\\&.')
}
