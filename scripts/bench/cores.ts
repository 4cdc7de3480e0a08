// Pins processes to cores with taskset. Cores are written as taskset takes them, such as `0`, `0,2` or `2-3`.

import { spawnSync } from 'node:child_process'

/** The program and the arguments that run a command on these cores, or on any. */
export function onCores(cores: string | undefined, command: readonly string[]): [string, string[]] {
  const [program = '', ...args] = cores === undefined ? command : ['taskset', '--cpu-list', cores, ...command]
  return [program, args]
}

/** Moves all threads of a running process. Returns whether that worked. */
export function pin(pid: number, cores: string): boolean {
  return spawnSync('taskset', ['--all-tasks', '--cpu-list', '--pid', cores, String(pid)]).status === 0
}
