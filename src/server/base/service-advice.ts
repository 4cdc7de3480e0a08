// Messages name the plain commands that replace a node's data. A shell does not have the settings of a service, so a
// node that runs as one names the installer's commands instead. They also stop and start the service.

const installerForms: Readonly<Record<string, string>> = {
  'reset --undo': '--undo',
  reset: '--rejoin',
  restore: '--restore',
  recover: '--recover',
}

/** The installer finds the files itself, so a command with a path stays as it is. */
const command = /`raft-sidecar (reset --undo|reset|restore|recover)(?=`| --)/g

/** `service` is the NAME of raft-sidecar@NAME, or null. */
export function forService(advice: string, service: string | null): string {
  if (service === null) return advice
  return advice.replace(command, (_, plain: string) => `\`raft-sidecar-install ${service} ${installerForms[plain]}`)
}
