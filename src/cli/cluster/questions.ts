// Keeps the `ssh` of a jump host from asking, while all machines log in at once. It inherits no option such as
// BatchMode, but it does inherit the environment. OpenSSH before 8.4 ignores that, and still asks.

import { execFile } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** The script ends that `ssh`, which would otherwise try empty passwords, and might get the account locked. */
const askpass = `#!/bin/sh
[ "$SSH_ASKPASS_PROMPT" = none ] || { : >"$0.asked"; kill $PPID; }
`

/** The `ProxyJump` or `ProxyCommand` that the operator's configuration gives a target. This opens no connection. */
export function jumpHostOf(target: string): Promise<string | null> {
  return new Promise((resolve) => {
    const ssh = execFile('ssh', ['-G', '--', target], { timeout: 10_000 }, (_, configuration) =>
      resolve(/^proxy(jump|command) .+/m.exec(configuration)?.[0] ?? null),
    )
    ssh.stdin?.end()
  })
}

/** Returns null if this computer has no place for the script. */
export function trapQuestions() {
  try {
    const directory = mkdtempSync(join(tmpdir(), 'raft-sidecar-'))
    const script = join(directory, 'askpass')
    writeFileSync(script, askpass, { mode: 0o700 })
    return {
      env: { SSH_ASKPASS: script, SSH_ASKPASS_REQUIRE: 'force' },
      hasCaught: () => existsSync(`${script}.asked`),
      remove: () => rmSync(directory, { recursive: true, force: true }),
    }
  } catch {
    return null
  }
}
