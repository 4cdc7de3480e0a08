// Finds the node's secret where the hooks find it (client/credential.ts). It imports nothing, because a serverless
// runtime may have neither an environment nor files.

/** Frameworks also use the name APP_SECRET, so only the form of a sidecar's secret counts. */
export function secretOfRuntime(): string | undefined {
  const runtime = Reflect.get(globalThis, 'process')
  const sources = [
    () => runtime.env.APP_SECRET,
    () => {
      const directory = runtime.env.CREDENTIALS_DIRECTORY
      return directory && runtime.getBuiltinModule('node:fs').readFileSync(`${directory}/APP_SECRET`, 'utf8')
    },
  ]
  return sources.map(textOf).find((text) => text.startsWith('whsec_'))
}

function textOf(read: () => string | undefined): string {
  try {
    return read()?.trim() ?? ''
  } catch {
    return ''
  }
}
