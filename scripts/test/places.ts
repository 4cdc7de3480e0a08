// How a test file runs follows from its path alone. test/README.md describes the folders.

/** Each of these options chooses the files in folders of its name. */
const suites = ['--soak', '--long', '--slow'] as const

export interface TestPlace {
  /** The option that selects the file, or null for a file of the plain `npm test`. */
  readonly option: (typeof suites)[number] | null
  /** It checks a promise that holds only while each process gets a processor in time, so it runs after all others. */
  readonly isQuiet: boolean
  /** It starts real processes, which may need the package or any compiled program. */
  readonly isReal: boolean
  /** The files with the same group share a process. */
  readonly group: string
}

/** The files of such a folder load the same code, so they share a process. Its slow files share another one. */
const sharedSubjects = /^test\/((alone|real\/quick)\/[^/]+|real\/slow\/(cli|client|systemd)(?=\/))/

/** Throws for a file outside of the three kinds of tests. */
export function placeOf(file: string): TestPlace {
  if (!/^test\/(alone|sim|real\/(quick|slow|long|soak))\//.test(file))
    throw new Error(`Cannot tell how ${file} runs: move it into one of the folders that test/README.md lists`)
  const option = suites.find((suite) => file.includes(`/${suite.slice(2)}/`)) ?? null
  const isQuiet = file.includes('/quiet/')
  // In one process, the quiet files of a folder do not take the processor from each other.
  const subject = isQuiet ? /^.*\/quiet/.exec(file)?.[0] : sharedSubjects.exec(file)?.[0]
  const hasOwnProcess = subject === undefined || option === '--long'
  const group = hasOwnProcess ? file : option === null ? subject : `${subject}/${option.slice(2)}`
  return { option, isQuiet, isReal: file.startsWith('test/real/'), group }
}
