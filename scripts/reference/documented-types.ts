// Asks the compiler for the properties of the public types, with their doc comments. An editor shows the same texts.
// The tsconfig.json beside this file follows no imports, because loading all packages would take a second.

import { resolve } from 'node:path'
import { API, type Symbol as Member, type Project, SignatureKind } from 'typescript/async'

export interface Property {
  readonly name: string
  /** As the source spells it. */
  readonly type: string
  /** Paragraphs of the doc comment, each on one line. */
  readonly paragraphs: readonly string[]
  /** Only for a function. */
  readonly call?: Call | undefined
}

interface Call {
  readonly parameters: readonly string[]
  /** The properties of the parameter `options`, except `timeoutMs` and `signal`, which most calls have. */
  readonly options: readonly Property[]
  readonly isIterable: boolean
}

const files = {
  Client: 'src/js/client/client.ts',
  Queue: 'src/js/client/jobs/queue.ts',
  KeyValue: 'src/js/client/key-value.ts',
  JobContext: 'src/js/client/jobs/context.ts',
  JobFilter: 'src/js/client/jobs/many-jobs.ts',
  JobUpdate: 'src/js/client/changes.ts',
  JobOptions: 'src/js/client/changes.ts',
  AddManyOptions: 'src/js/client/jobs/queue.ts',
  WorkOptions: 'src/js/client/jobs/workers.ts',
  ClientOptions: 'src/js/client/calls/caller.ts',
  CallOptions: 'src/js/client/calls/caller.ts',
  Schedule: 'src/js/client/job-and-lock-calls.ts',
  LockOptions: 'src/js/client/session/locks.ts',
  HooksOptions: 'src/js/client/hooks.ts',
  CreateListenerOptions: 'src/js/listener/listener.ts',
  StartOptions: 'src/js/machine/types.ts',
  OwnCodes: 'src/js/client/error.ts',
} as const

export type DocumentedTypes = Readonly<Record<keyof typeof files, readonly Property[]>>

export async function readDocumentedTypes(): Promise<DocumentedTypes> {
  const api = new API({ cwd: process.cwd() })
  try {
    const snapshot = await api.createSnapshot({ openProjects: [resolve('scripts/reference/tsconfig.json')] })
    const [project] = snapshot.getProjects()
    if (project === undefined) throw new Error('Cannot load scripts/reference/tsconfig.json')
    const read = async ([name, file]: [string, string]) => [name, await propertiesOf(project, file, name)]
    return Object.fromEntries(await Promise.all(Object.entries(files).map(read)))
  } finally {
    await api.close()
  }
}

async function propertiesOf({ program, checker }: Project, file: string, name: string): Promise<readonly Property[]> {
  const source = await program.getSourceFile(resolve(file))
  const module = source && (await checker.getSymbolAtLocation(source))
  const symbol = module && (await checker.getMemberInModuleExports(module, name))
  if (symbol === undefined)
    throw new Error(`${file} does not export ${name}. Correct the list in ${import.meta.filename}.`)
  const properties = await checker.getPropertiesOfType(await checker.getDeclaredTypeOfSymbol(symbol))
  if (properties.length === 0) throw new Error(`Cannot read ${name}. Add its files to scripts/reference/tsconfig.json.`)
  return await Promise.all(
    properties.map(async (property) => ({
      ...(await describe(checker, property, name)),
      call: await callOf(checker, property),
    })),
  )
}

async function describe(checker: Project['checker'], property: Member, owner: string): Promise<Property> {
  const comment = await checker.getDocumentationCommentOfSymbol(property)
  if (comment === '') throw new Error(`${owner}.${property.name} has no description. Add a doc comment to it.`)
  const declarations = await Promise.all(property.declarations.map((declaration) => declaration.resolve()))
  // A member of a union declares the options of the other members as `undefined`.
  const types = declarations.map((declaration) => typeIn(declaration?.getText() ?? ''))
  return {
    name: property.name,
    type: types.find((type) => type !== 'undefined') ?? 'undefined',
    paragraphs: comment.split(/\n\s*\n/).map((paragraph) => paragraph.replace(/\s+/g, ' ').trim()),
  }
}

async function callOf(checker: Project['checker'], property: Member): Promise<Call | undefined> {
  const type = await checker.getTypeOfSymbol(property)
  const [signature] = type ? await checker.getSignaturesOfType(type, SignatureKind.Call) : []
  if (signature === undefined) return undefined
  const parameters = await signature.getParameters()
  const parameter = parameters.find(({ name }) => name === 'options')
  const declared = parameter && (await checker.getTypeOfSymbol(parameter))
  const given = declared && (await checker.getNonNullableType(declared))
  const all = given ? await checker.getPropertiesOfType(given) : []
  const options = all.filter(({ name }) => name !== 'timeoutMs' && name !== 'signal')
  const source = (await signature.declaration?.resolve())?.getText() ?? ''
  return {
    parameters: parameters.map(({ name }) => (source.includes(`...${name}`) ? `...${name}` : name)),
    options: await Promise.all(options.map((option) => describe(checker, option, `${property.name}: options`))),
    isIterable: source.includes('): Async'),
  }
}

/** `readonly id?: string` gives `string`. A method gives `function`. */
function typeIn(declaration: string): string {
  return /^(?:readonly )?[\w'-]+\??: (.+)$/s.exec(declaration)?.[1] ?? 'function'
}
