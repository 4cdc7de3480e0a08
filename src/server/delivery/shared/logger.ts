// The part of pino that delivery uses.

export interface Logger {
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
}
