// Every command in the manual, a help text or a message can be pasted into bash, and into an interactive zsh without
// configuration, which is the shell of a Mac.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { Command } from 'commander'
import type { CliEnvironment } from '../../../src/cli/environment.ts'
import { createProgram } from '../../../src/cli/program.ts'

const quotedDocument = /<<'(\w+)'\n.*?^\1$/gms
const quoted = /\\.|'[^']*'|"(?:\\.|[^"\\])*"/gs

/** These rules see only the text outside quotes. */
const unquotedRules = {
  'zsh takes a comment for arguments': /(^|[\s;&|(])#/,
  'zsh refuses a pattern that matches no file, so quote it': /(?<!\$)\?|\[\S|(?<!(^|\s)[\w./~-]+\/)\*/,
  'zsh replaces =WORD with the path of a program': /\s=[^\s=]/,
  'a shell takes <WORD> for redirections, so write WORD': /<\w[\w .-]*>/,
  'zsh reserves this variable': /(^|[\s;&|(])((path|status)=|(for|read( -r)?) (path|status)\b)/,
  'a quote is not closed': /['"]/,
  'a Mac lacks this tool or option':
    /(^|[;&|(]) *(sed -i|date (-d|--)|stat -c|grep -P|base64 -w|(sha\d+sum|md5sum|timeout|nproc|tac|shuf|flock) )/m,
  'a Mac has only bash 3.2': /\b(mapfile|readarray|declare -A)\b|&>>|\|&/,
}

/** These rules also see the text in double quotes. */
const expansionRules = {
  'a shell replaces !WORD from its history': /(?<!\$)![^\s=]/,
  'zsh takes :LETTER or [ after a variable for a modifier, so add braces': /\$\w+(:[a-zA-Z&]|\[)/,
  'only bash 4 changes the case of a variable': /\$\{\w+[,^]/,
}

function problemsOf(block: string): readonly string[] {
  if (block.startsWith('#!')) return []
  const code = block.replace(quotedDocument, '')
  const unquoted = code.replace(quoted, '_')
  const expanded = code.replace(quoted, (text) => (text.startsWith('"') ? text.replace(/\\./g, '_') : '_'))
  const lists = [...code.matchAll(/\b(\w+)=(?:'[^']*\s[^']*'|"[^"]*\s[^"]*")/g)].map(([, name]) => name)
  const broken = (rules: Record<string, RegExp>, text: string) =>
    Object.entries(rules).flatMap(([problem, pattern]) => (pattern.test(text) ? [problem] : []))
  return [
    ...broken(unquotedRules, unquoted),
    ...broken(expansionRules, expanded),
    ...(lists.some((name) => RegExp(`\\$\\{?${name}\\b`).test(unquoted)) ? ['zsh does not split a variable'] : []),
  ]
}

const programs =
  'raft-sidecar(?:-install)?|npx|npm|curl|sudo|ssh|systemctl|journalctl|docker|kubectl|chown|chmod|pip|go'
const inBackticks = RegExp(`\`((?:${programs}) [^\`\\n]+)\``, 'g')

/** Finds blocks of shell, and the commands in a sentence. The reference's blocks of text are help texts. */
function commandsInPage(file: string): readonly string[] {
  const text = readFileSync(file, 'utf8')
  const languages = file.startsWith('docs/reference/') ? 'sh' : `(?:sh|bash|zsh|shell|text(?=\\n(?:${programs}) ))`
  return [
    ...text.matchAll(RegExp(`^ *\`\`\`${languages}\\n(.*?)^ *\`\`\`$`, 'gms')),
    ...text.matchAll(inBackticks),
  ].map(([, command = '']) => command)
}

/** Finds the commands in backticks, and those on indented lines of their own. VALUE stands for what is filled in. */
function commandsInSource(file: string): readonly string[] {
  const advice = RegExp(`(?:(?<!= /)\`|\\\\n +|^ +)((?:${programs}) .*?)(?=\\\\?\`|\\\\n|$)`, 'g')
  // An indented line of a shell script is one of its own commands.
  return readFileSync(file, 'utf8')
    .split('\n')
    .map((line) => (file.endsWith('.sh') ? line.trim() : line))
    .filter((line) => !/^\s*(\/\/|\/?\*|#)/.test(line))
    .flatMap((line) => [...line.replace(/\$\{(?:[^{}]|\{[^{}]*\})*\}/g, 'VALUE').matchAll(advice)])
    .map(([, command = '']) => command)
}

/** Finds all lines under "Examples:", other indented commands, and those in backticks. */
function commandsInHelp(help: string): readonly string[] {
  const text = help.replace(/^Usage:.*(\n .*)*/, '')
  return [
    ...text.matchAll(/^Examples?:((?:\n .*)+)/gm),
    ...text.matchAll(RegExp(`^ +((?:${programs}|echo) .*)`, 'gm')),
    ...text.matchAll(inBackticks),
  ].map(([, command = '']) => command)
}

function helpsOf(command: Command): readonly string[] {
  const parts: string[] = []
  command.configureOutput({ writeOut: (part) => parts.push(part) }).outputHelp()
  return [parts.join(''), ...command.commands.flatMap(helpsOf)]
}

function filesIn(folders: readonly string[], pattern: RegExp): readonly string[] {
  return folders.flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter((file) => pattern.test(file))
      .map((file) => join(folder, file)),
  )
}

/** The samples show that the search for commands still works. */
function assertPastable(commands: readonly string[], samples: readonly string[]): void {
  const missed = samples.filter((sample) => !commands.some((command) => command.includes(sample)))
  const problems = commands.flatMap((command) => problemsOf(command).map((problem) => `${problem}: ${command}`))
  assert.deepEqual({ missed, problems }, { missed: [], problems: [] })
}

test('every command in the manual and the READMEs can be pasted', () => {
  const pages = ['README.md', 'CHANGELOG.md', ...filesIn(['docs', 'src', 'test', 'scripts', 'systemd'], /\.md$/)]
  assertPastable(pages.flatMap(commandsInPage), ['npm ci && npm run demo', 'npm install --prefix . /path/to/clone'])
})

test('every example in a help text can be pasted', () => {
  // No command runs, so the program needs nothing else from its environment.
  const program = createProgram({ version: '0' } as CliEnvironment, () => {})
  const helps = [...helpsOf(program), execFileSync('sh', ['scripts/install.sh', '--help'], { encoding: 'utf8' })]
  assertPastable(helps.flatMap(commandsInHelp), ['cluster recover --gone', 'echo progress', 'recover --help'])
})

test('every command that a message advises can be pasted', () => {
  const files = ['scripts/install.sh', ...filesIn(['src'], /\.tsx?$/)]
  assertPastable(files.flatMap(commandsInSource), ['cluster recover --from VALUE', 'secret > peer.secret'])
})

test('the rules find each kind of mistake', () => {
  for (const command of [
    'echo a # b',
    '# a\necho b',
    'echo http://a/b?c=d',
    'echo http://[::1]:4001',
    'echo a@b:/c/*',
    'echo raft-sidecar@*',
    'echo =a',
    'echo <name>',
    'path=a; ls',
    'for status in a; do echo b; done',
    "echo it's",
    'cd a && sed -i s/a/b/ c',
    'timeout 5 true',
    'echo a |& cat',
    'echo "a!b"',
    'a=b; echo "$a:latest"',
    `a=b; echo \${a^^}`,
    'a="b c"; printf %s, $a',
  ])
    assert.equal(problemsOf(command).length, 1, command)
})

test('the rules allow what both shells read alike', () => {
  for (const command of [
    `echo 'a # b?*[c]!d' "e # f?" g#h \\? $? a=b`,
    'echo /etc/* a.{1,2}',
    '[ a = b ] || echo "{ ! c; }"',
    `a="b c"; echo "$a" "$a:80" "\${a}:latest"`,
    "cat <<'END'\n# it's\nEND",
    '#!/bin/sh\n# a',
  ])
    assert.deepEqual(problemsOf(command), [], command)
})
