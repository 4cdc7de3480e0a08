// Errors that end a check early. The message is a sentence for the developer of the application: what it did, and what
// it should do instead.

/** The application breaks the contract. */
export class Failure extends Error {
  constructor(sentence: string, options?: ErrorOptions) {
    super(sentence, options)
    this.name = 'Failure'
  }
}

/** The check does not apply. The sentence says why, and what this means for the application. */
export class Skip extends Error {
  constructor(sentence: string) {
    super(sentence)
    this.name = 'Skip'
  }
}

/** A value as text for a message, with limited length. */
export function clipped(value: unknown): string {
  return clippedText(JSON.stringify(value) ?? String(value))
}

export function clippedText(text: string): string {
  return text.length > 100 ? `${text.slice(0, 100)}…` : text
}
