// Closes the clusters, programs and connections of one case before the next case begins.

/** Returns its argument, and closes it at the end of the scope. */
export type Own = <T extends { close(): unknown }>(resource: T) => T

export async function inScope<T>(work: (own: Own) => Promise<T>): Promise<T> {
  const resources: { close(): unknown }[] = []
  try {
    return await work((resource) => {
      resources.push(resource)
      return resource
    })
  } finally {
    for (const resource of resources.reverse()) await resource.close()
  }
}
