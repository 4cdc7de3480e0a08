// Checks that a request comes from the node: Standard Webhooks, HMAC-SHA256 over
// `<webhook-id>.<webhook-timestamp>.<body>`. The hooks have their own check, because node:crypto needs no promises.

import { joinBytes, Refused, type SidecarRequest } from './http.ts'

const toleranceSeconds = 5 * 60
/** A node sends one signature for each of its secrets. Each one that is tried costs a pass over the body. */
const maxSignatures = 4
const hmac = { name: 'HMAC', hash: 'SHA-256' }

/** Returns a function that reads the body of a request, and throws Refused unless one of the secrets has signed it. */
export function signatureVerifier(secret: unknown): (request: SidecarRequest) => Promise<Uint8Array> {
  const secrets = readSecrets(secret)
  const importKeys = () =>
    Promise.all(secrets.map((bytes) => crypto.subtle.importKey('raw', bytes, hmac, false, ['verify'])))
  // It holds no promise, because a Cloudflare Worker must not wait for one that another request has begun.
  let keys: Awaited<ReturnType<typeof importKeys>> | undefined
  return async ({ header, readBody }) => {
    const [id, timestamp, signatures] = ['id', 'timestamp', 'signature'].map((name) => header(`webhook-${name}`))
    if (!id || !timestamp || !signatures)
      throw new Refused(401, 'The request is not signed: is APP_SECRET set for the sidecar?')
    if (!(Math.abs(Date.now() / 1000 - Number(timestamp)) <= toleranceSeconds))
      throw new Refused(401, 'The request was not signed within the last five minutes: are the clocks right?')
    const body = await readBody()
    const content = joinBytes([new TextEncoder().encode(`${id}.${timestamp}.`), body])
    const given = signatures.match(/(?<=(?:^| )v1,)[A-Za-z0-9+/]{43}=/g)?.slice(0, maxSignatures) ?? []
    keys ??= await importKeys()
    for (const key of keys) {
      for (const signature of given)
        if (await crypto.subtle.verify(hmac, key, fromBase64(signature), content)) return body
    }
    throw new Refused(401, 'The signature does not match the secret')
  }
}

/** One string may hold several secrets, separated by spaces, line breaks or commas. No message shows a secret. */
function readSecrets(secret: unknown) {
  const secrets = String(secret ?? '').match(/[^\s,]+/g) ?? []
  const remedy =
    "Set APP_SECRET to the node's APP_SECRET, which begins with whsec_, or give that as `secret`. `dev --webhook` sets it"
  if (secrets.length === 0) throw new TypeError(`\`secret\` is missing. ${remedy}`)
  return secrets.map((each) => {
    const base64 = /^whsec_([A-Za-z0-9+/]{2,})={0,2}$/.exec(each)?.[1]
    if (base64 === undefined) throw new TypeError(`\`secret\` is not whsec_ and base64. ${remedy}`)
    // The node ignores a last character that completes no byte, and `atob` would refuse it.
    return fromBase64(base64.length % 4 === 1 ? base64.slice(0, -1) : base64)
  })
}

function fromBase64(text: string) {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0))
}
