// In CI, a skipped test fails the run, because a missing tool would otherwise hide it. This file lists the exceptions.

/** Debian's Python is too old for these tests. They must run in the stage `newest` of `.ci/run`. */
const onlyWithNewestLanguages = [
  'needs python3 with annotationlib',
  'needs python3 with annotationlib, typing_extensions',
  'needs python3 with pydantic.alias_generators',
]

/** Whether a test may be skipped for this reason. */
export function isExpectedSkip(reason: string, env: NodeJS.ProcessEnv): boolean {
  return env.CI !== 'true' || (env.NEWEST_LANGUAGES !== 'true' && onlyWithNewestLanguages.includes(reason))
}
