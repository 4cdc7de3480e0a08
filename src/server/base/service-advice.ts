// Adapts the commands in advice to the place where the node runs: a service of systemd, or a container.

/** The steps that undo a finished restore, recovery or reset. They continue a sentence. */
export const undoSteps =
  'stop all nodes, and run `raft-sidecar reset --list` on each. Where the earlier data reaches furthest, run `raft-sidecar recover DATA_DIR/old-TIME --replace`. For current files, leave out old-TIME. Then reset the other nodes.'

/** A shell lacks the service's settings. The installer has them, and also stops and starts the service. */
const installerForms: Readonly<Record<string, string>> = {
  'reset --undo': '--undo',
  reset: '--rejoin',
  restore: '--restore',
  recover: '--recover',
}

/** Matches a data-replacing command in a message. A command with a path is left out: the installer finds the files. */
const command = /`raft-sidecar (reset --undo|reset|restore|recover)(?=`| --(?!list))/g
/** Matches the recovery from an old directory, of which the installer needs only the name. */
const undoCommand = /`raft-sidecar recover [^`]*\/(old-\w+)'? --replace/g

/** Rewrites the commands in `advice` as installer commands, if the node runs as raft-sidecar@`service`. */
export function forService(advice: string, service: string | null): string {
  if (service === null) return advice
  const installer = `\`raft-sidecar-install ${service}`
  return advice
    .replaceAll('reset --list`', `reset --list --instance ${service}\``)
    .replace(undoCommand, (_, old: string) => `${installer} --recover ${old}`)
    .replace(command, (_, plain: string) => `${installer} ${installerForms[plain]}`)
}

export type ContainerEngine = 'kubernetes' | 'docker'

/** The backups have the names from scripts/containers. */
const containerForms: Readonly<Record<string, Readonly<Record<ContainerEngine, string>>>> = {
  "systemctl status 'raft-sidecar@*'": { kubernetes: 'kubectl get pods', docker: 'docker ps --all' },
  "journalctl -u 'raft-sidecar@*'": { kubernetes: 'kubectl logs POD', docker: 'docker logs CONTAINER' },
  'systemctl status raft-sidecar-backup@NAME': {
    kubernetes: 'kubectl logs deployment/raft-sidecar-backup',
    docker: 'docker compose logs backup',
  },
  'systemctl start raft-sidecar-backup@NAME': {
    kubernetes: 'kubectl rollout restart deployment/raft-sidecar-backup',
    docker: 'docker compose restart backup',
  },
}

/** Rewrites the commands of systemd in `advice` as those of the engine, if the node runs in a container. */
export function forContainer(advice: string, engine: ContainerEngine | null): string {
  if (engine === null) return advice
  return advice
    .replace('`journalctl -k -n 20`', '`dmesg` on its host')
    .replace(/`((?:system|journal)ctl .*?)(?: -p warning)?`(?: there)?/g, (all, plain: string) => {
      const form = containerForms[plain]?.[engine]
      return form === undefined ? all : `\`${form}\``
    })
    .replace(/On (?:its machine|their machines), run (?=`kubectl)/, 'Run ')
}
