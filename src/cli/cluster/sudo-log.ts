// Finds out whether sudo logs the input or the output of the root shell, and with it every secret and backup that
// travels.

type Match = 'yes' | 'no' | 'maybe'

/** Prints the user and what sudo says about it. Prints nothing for a login as root, which needs no sudo. */
export const sudoQuestion = `[ -z "$SUDO_USER" ] || { printf '%s\\n' "$SUDO_USER"; sudo -n -l -U "$SUDO_USER" || true; }`

/** Says why the command refuses, and what to do. Each finding names its machines. */
export function describeSudoLogs(findings: readonly string[]): string {
  return [
    "Cannot send or fetch a secret or a backup, because it could end up in sudo's log.",
    ...findings,
    'To go on anyway, add --allow-sudo-log.',
  ].join('\n')
}

/** Returns null only if the answer to `sudoQuestion` shows that nothing is logged. */
export function sudoFinding(answer: string): string | null {
  if (answer === '') return null
  const [name = '', ...lines] = answer.replace(/"(?:\\.|[^"\\\n])*"|\\,/g, '').split(/\n| {4}(?=Defaults[>!])/)
  const user = /^[a-z_][\w.-]*$/.test(name) ? name : `"${name}"`
  /** Whether each stream is logged. Later entries override earlier ones. */
  const logged = new Map<string, Match>()
  /** A `Defaults` line for the user does not override an entry for a command. */
  let needsRule = false
  for (const { flags, applies, kind } of entriesIn(lines.map((line) => line.trim())))
    for (const [, not, word = ''] of flags.matchAll(/(?<![^\s,])(!|NO)?log_(input|output|std\w+)\b/gi))
      for (const stream of { input: ['stdin'], output: ['stdout', 'stderr'] }[word.toLowerCase()] ?? [word]) {
        const [before = 'no', after] = [logged.get(stream), not ? 'no' : 'yes'] as const
        // sudo does not show whether an entry for root stands before or after the general ones.
        const isCertain = before === after || (applies === 'yes' && !(not && kind === 'for-root'))
        if (applies !== 'no') logged.set(stream, isCertain ? after : 'maybe')
        needsRule ||= !not && applies !== 'no' && kind !== 'general'
      }
  const states = [...logged.values()]
  const isUnderstood = lines.some((line) => /^User .* may run the following commands/.test(line))
  if (isUnderstood && states.every((state) => state === 'no')) return null
  const finding = states.includes('yes')
    ? `sudo LOGS the input or output of ${name}.`
    : `Cannot find out whether sudo logs the input or output of ${name}.`
  const line = needsRule
    ? `${user} ALL=(root) NOPASSWD: NOLOG_INPUT: NOLOG_OUTPUT: /usr/bin/bash, /bin/bash`
    : `Defaults:${user} !log_input, !log_output`
  return `${finding} To exempt that user, add this as the last line of sudoers:\n  ${line}`
}

/** In the order in which sudo applies them: the general defaults, those for root or a command, and the last rule. */
function entriesIn(lines: readonly string[]) {
  const at = lines.findIndex((line) => line.startsWith('Matching Defaults entries'))
  const general = { flags: at < 0 ? '' : String(lines[at + 1]), applies: 'yes', kind: 'general' }
  const bound = lines.flatMap((line) => {
    const [, sign, list, flags = ''] = /^Defaults([>!])(.*?[^,]) (.*)/.exec(line) ?? []
    return list === undefined ? [] : [{ flags, applies: covers(list), kind: sign === '>' ? 'for-root' : 'for-command' }]
  })
  const rules = lines.flatMap((line) => {
    const [, users, commands = ''] = /^\((.*?)(?: : .*?)?\) (.*)/.exec(line) ?? []
    if (users === undefined || covers(users) === 'no') return []
    // A tag also holds for the later commands of its line.
    let flags = ''
    return commands.split(', ').map((each) => {
      const [, tags = '', command = ''] = /^((?:[A-Z_]+(?::|=\S*) )*)(.*)/.exec(each) ?? []
      flags += tags
      const applies = covers(command) === 'yes' ? covers(users) : covers(command)
      return { flags, applies, kind: 'for-command' }
    })
  })
  const last = rules.findLastIndex(({ applies }) => applies === 'yes')
  return [general, ...bound, ...rules.slice(Math.max(last, 0))]
}

/** Whether a list of users or commands includes root or its shell. Only sudo can match groups and patterns. */
function covers(list: string): Match {
  const items = list.split(', ')
  if (items.some((item) => /^(ALL|root|#0|(\/usr)?\/bin\/bash)$/.test(item))) return /!/.test(list) ? 'maybe' : 'yes'
  return items.some((item) => /^[%+^]|^\S*[*?[]|\/$|bash/.test(item)) ? 'maybe' : 'no'
}
