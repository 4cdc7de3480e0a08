// What a body parser or a platform has left of a request's body. The listener imports this file, so it uses only Web
// APIs.

/** Whether something else has read the stream of a node:http request, or a part of it. */
export function isConsumed(request: { readonly readableDidRead?: boolean; readonly readableEnded: boolean }): boolean {
  return request.readableDidRead === true || request.readableEnded
}

/** The bytes in `rawBody` or `body`, or otherwise their text. A decoded body is intact only if it is JSON. */
export function keptBody(request: object): Uint8Array | string | undefined {
  const kept = [fieldOf(request, 'rawBody'), fieldOf(request, 'body')]
  const bytes = kept.find((each) => ArrayBuffer.isView(each)) as Uint8Array | undefined
  return bytes ?? kept.find((each) => typeof each === 'string')
}

/** On some platforms, `body` is a getter that throws if the body is not JSON. */
export function fieldOf(request: object, name: 'rawBody' | 'body'): unknown {
  try {
    return Reflect.get(request, name)
  } catch {
    return undefined
  }
}
