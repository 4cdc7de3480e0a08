// The ways in which a node's process ends early: a failed start, a fatal error, an error that nothing has caught, or a
// signal. Each writes a last line of JSON, and has an exit code that docs/operate/troubleshooting.md lists.

import { closeSync } from 'node:fs'
import { constants } from 'node:os'
import { isatty } from 'node:tty'
import { exitCodes } from '../base/errors.ts'
import { forService } from '../base/service-advice.ts'
import { goesToJournal, serviceName } from '../config/service-manager.ts'
import { createLogger, type Logger } from '../telemetry/logger.ts'
import { type LastLine, lastLineOf } from './last-line.ts'

/** SIGHUP comes when a terminal closes. It reloads nothing, because the node notices changed files without a signal. */
const stopSignals = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const

/** Ends the process after a fatal error or a signal, with a last log line and the right exit code. */
export class ProcessEnding {
  /** The node's logger. Null until the settings are read. */
  logger: Logger | null = null
  answerClients = async () => {}
  /** Saves the files that exist only while this process holds them open. It blocks, so the node stays silent. */
  putFilesBack = () => {}

  constructor() {
    // No code has handled these errors, so the node's state can no longer be trusted.
    process.on('uncaughtException', this.fail)
    process.on('unhandledRejection', this.fail)
    for (const signal of stopSignals) process.on(signal, this.#endStart)
    // At the exit, Node.js resets each terminal that is still open here, and aborts if that terminal is gone.
    for (const descriptor of [0, 1, 2].filter((each) => isatty(each)))
      process.on('exit', () => isatty(descriptor) || closeSync(descriptor))
  }

  /** From now on, the first signal calls `stop`, and later ones do nothing. */
  onStopSignal(stop: (signal: string) => Promise<void>): void {
    let isStopping = false
    for (const signal of stopSignals) {
      process.on(signal, () => {
        if (!isStopping) stop(signal).catch(this.fail)
        isStopping = true
      })
      process.off(signal, this.#endStart)
    }
  }

  readonly fail = (error: unknown): void => {
    const line = lastLineOf(error)
    const { exitCode } = line.fields
    // Exit immediately: nothing this process sends after a fatal error can be trusted.
    if (exitCode !== exitCodes.removed) this.#exit(line)
    // A removed node has no fault, so it answers its clients before it exits.
    else void this.answerClients().finally(() => this.#exit(line))
  }

  /**
   * Exits after a failed start. The message also goes to standard error as plain text, because a person may have
   * started the node.
   */
  failStart(error: unknown): never {
    const line = lastLineOf(error)
    const text = `raft-sidecar: ${forService(line.message, serviceName())}`
    // systemd's journal reads a priority from the start of each line, and `<3>` means error.
    console.error(goesToJournal(2) ? text.replace(/^/gm, '<3>') : text)
    // On a terminal, the JSON would only repeat the message.
    if (process.stdout.isTTY && line.fields.stack === undefined) process.exit(line.fields.exitCode)
    this.#exit(line)
  }

  /** Logs why the process ends, and exits with that line's exit code even if logging fails. */
  #exit({ fields, message }: LastLine): never {
    try {
      this.putFilesBack()
      const logger = this.#loggerOrDefault()
      // LOG_LEVEL=silent must not hide why the node is gone.
      logger.level = 'fatal'
      logger.fatal(fields, forService(message, serviceName()))
    } finally {
      process.exit(fields.exitCode)
    }
  }

  /** Ends the process on a signal that arrives while the node is starting. A start may wait days for the cluster. */
  readonly #endStart = (signal: NodeJS.Signals): void => {
    const exitCode = 128 + constants.signals[signal]
    const logger = this.#loggerOrDefault()
    logger.info({ event: 'stopped', signal, exitCode }, `${signal}: stopped during the start`)
    // Exit directly as a container's first process, because the kernel would drop an unhandled signal to it.
    if (process.pid === 1) process.exit(exitCode)
    // Flush the log, then die by the signal itself, because systemd would count an exit code as a failure.
    logger.flush()
    process.off(signal, this.#endStart)
    process.kill(process.pid, signal)
  }

  #loggerOrDefault(): Logger {
    return this.logger ?? createLogger({ level: 'info', journal: goesToJournal(1) })
  }
}
