// Adapts messages that advise `reset`, `restore` or `recover` for a node that runs as a systemd service. A shell lacks
// the service's settings, so the advice names the installer's commands, which also stop and start the service.

const installerForms: Readonly<Record<string, string>> = {
  'reset --undo': '--undo',
  reset: '--rejoin',
  restore: '--restore',
  recover: '--recover',
}

/** Matches a data-replacing command in a message. A command with a path is left out: the installer finds the files. */
const command = /`raft-sidecar (reset --undo|reset|restore|recover)(?=`| --)/g

/** Rewrites the commands in `advice` as installer commands, if the node runs as raft-sidecar@`service`. */
export function forService(advice: string, service: string | null): string {
  if (service === null) return advice
  return advice.replace(command, (_, plain: string) => `\`raft-sidecar-install ${service} ${installerForms[plain]}`)
}
