// The directory against which `.env` and relative paths are resolved.

/**
 * If that directory was deleted, this returns `.`. It then has no `.env`, absolute paths work as usual, and a relative
 * path fails with Node's error `uv_cwd`.
 */
export function workingDirectoryOfProcess(): string {
  try {
    return process.cwd()
  } catch {
    return '.'
  }
}
