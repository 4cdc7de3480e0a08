// What a token may do. Each role includes the roles before it.

export const roles = ['read', 'application', 'operator'] as const
export type TokenRole = (typeof roles)[number]

/** The sender of a request: the name and the role of its token. */
export interface TokenHolder {
  readonly name: string
  readonly role: TokenRole
}

/** The sender of a request with API_TOKEN. */
export const apiTokenCaller: TokenHolder = { name: 'API_TOKEN', role: 'operator' }

/** The sender of every request to a node without tokens. */
export const anonymousCaller: TokenHolder = { name: 'anonymous', role: 'operator' }

export function includesRole(role: TokenRole, needed: TokenRole): boolean {
  return roles.indexOf(role) >= roles.indexOf(needed)
}

/** One line of API_TOKENS_FILE. */
export interface Token extends TokenHolder {
  readonly token: string
}
